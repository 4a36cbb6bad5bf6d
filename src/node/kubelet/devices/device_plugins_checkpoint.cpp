// The checkpoint of device plugin allocations.
#include "devices/device_plugins.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

void DeviceManager::read_checkpoint() {
  const auto text = files::read(directory_ + "/kubelet_internal_checkpoint");
  const auto document = text ? api::parse_json(*text) : text.error();
  if (!document) return;
  for (const Value& entry : (*document)["grants"].items()) {
    DeviceAllocation allocation;
    allocation.uid = entry["podUID"].as_string();
    allocation.container = entry["containerName"].as_string();
    allocation.resource = entry["resourceName"].as_string();
    for (const Value& id : entry["deviceIDs"].items()) allocation.ids.push_back(id.as_string());
    const auto reply = base64_decode(entry["allocResp"].as_string());
    if (!reply) continue;
    allocation.reply = *reply;
    allocation.complete = true;
    allocation.reusable = entry["reusable"].as_bool();
    allocations_.push_back(std::move(allocation));
  }
}

void DeviceManager::write_checkpoint() const {
  Value all = Value::array();
  for (const DeviceAllocation& allocation : allocations_) {
    if (!allocation.complete) continue;
    Value ids = Value::array();
    for (const std::string& id : allocation.ids) ids.push_back(id);
    Value entry = Value::object({{"podUID", allocation.uid},
                                 {"containerName", allocation.container},
                                 {"resourceName", allocation.resource},
                                 {"allocResp", base64_encode(allocation.reply)},
                                 {"reusable", allocation.reusable}});
    entry.set("deviceIDs", std::move(ids));
    all.push_back(std::move(entry));
  }
  Value out = Value::object();
  out.set("grants", std::move(all));
  const Result<void> written =
      files::write_private(directory_ + "/kubelet_internal_checkpoint", api::to_json(out));
  if (!written) {
    log::warn("kubelet", "failed to write device allocation checkpoint",
              {{"error", written.error()}});
  }
}

}  // namespace skiff::kubelet

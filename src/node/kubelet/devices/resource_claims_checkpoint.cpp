// The checkpoint of prepared ResourceClaims.
#include "devices/resource_claims.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::kubelet {

void DraManager::read_checkpoint() {
  const auto text = files::read(options_.root_dir + "/dra_manager_state");
  const auto document = text ? api::parse_json(*text) : text.error();
  if (!document) return;
  for (const Value& c : (*document)["claims"].items()) {
    Claim claim;
    claim.ns = c["namespace"].as_string();
    claim.name = c["name"].as_string();
    claim.prepared = c["prepared"].as_bool();
    for (const Value& pod : c["pods"].items()) claim.pods.insert(pod.as_string());
    for (const api::Member& driver : c["drivers"].members()) {
      std::vector<Device>& devices = claim.devices[std::string(driver.name)];
      for (const Value& d : driver.value.items()) {
        Device device;
        for (const Value& r : d["requests"].items()) device.requests.push_back(r.as_string());
        for (const Value& id : d["cdi"].items()) device.cdi.push_back(id.as_string());
        device.name = d["device"].as_string();
        devices.push_back(std::move(device));
      }
    }
    claims_.emplace(c["uid"].as_string(), std::move(claim));
  }
}

void DraManager::write_checkpoint() const {
  const auto list = [](const auto& texts) {
    Value out = Value::array();
    for (const std::string& text : texts) out.push_back(text);
    return out;
  };
  Value all = Value::array();
  for (const auto& [uid, claim] : claims_) {
    Value c = Value::object({{"uid", uid},
                             {"namespace", claim.ns},
                             {"name", claim.name},
                             {"prepared", claim.prepared}});
    c.set("pods", list(claim.pods));
    Value& drivers = c.member("drivers");
    for (const auto& [driver, devices] : claim.devices) {
      Value& of_driver = drivers.member(driver);
      of_driver = Value::array();
      for (const Device& device : devices) {
        Value d = Value::object({{"device", device.name}});
        d.set("requests", list(device.requests));
        d.set("cdi", list(device.cdi));
        of_driver.push_back(std::move(d));
      }
    }
    all.push_back(std::move(c));
  }
  const Value out = Value::object({{"claims", std::move(all)}});
  const Result<void> written =
      files::write_private(options_.root_dir + "/dra_manager_state", api::to_json(out));
  if (!written) {
    log::warn("kubelet", "failed to write ResourceClaim checkpoint", {{"error", written.error()}});
  }
}

}  // namespace skiff::kubelet

// Strategies for ResourceClaims and ResourceSlices (resource.k8s.io).
#include "strategy/devices.hpp"

#include <set>

#include "skiff/registry/scan.hpp"

namespace skiff::registry::devices {
namespace {

constexpr const char* kAdminLabel = "resource.kubernetes.io/admin-access";

std::string key_of(const Value& device) {
  return device["driver"].as_string() + "/" + device["pool"].as_string() + "/" +
         device["device"].as_string() + "/" + device["shareID"].as_string();
}

// Devices that others use are lent only in namespaces that are trusted with it.
void check_admin(Call& call, const std::string& ns, const std::string& path,
                 api::FieldErrors& errors) {
  const ItemPtr item = call.core.find_for(call.context, "namespaces", "", ns);
  if (item && scan::equals(scan::find(item->value, {"metadata", "labels", kAdminLabel}), "true")) {
    return;
  }
  errors.forbidden(path, std::string("admin access to devices requires the `") + kAdminLabel +
                             ": true` label on the containing namespace");
}

void check_requests(Call& call, const Value& doc, const Value& spec, const std::string& path,
                    api::FieldErrors& errors) {
  std::size_t index = 0;
  for (const Value& request : spec["devices"]["requests"].items()) {
    const std::string here = path + ".devices.requests[" + std::to_string(index++) + "]";
    if (!request["exactly"]["adminAccess"].as_bool()) continue;
    check_admin(call, doc["metadata"]["namespace"].as_string(), here + ".adminAccess", errors);
    return;
  }
}

}  // namespace

void check_claim(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors) {
  if (!old) return check_requests(call, doc, doc["spec"], "spec", errors);
  if (call.target.subresource != "status" || (*old)["status"]["allocation"].is_object()) return;
  std::size_t index = 0;
  for (const Value& result : doc["status"]["allocation"]["devices"]["results"].items()) {
    const std::string here =
        "status.allocation.devices.results[" + std::to_string(index++) + "].adminAccess";
    if (!result["adminAccess"].as_bool()) continue;
    return check_admin(call, doc["metadata"]["namespace"].as_string(), here, errors);
  }
}

void check_template(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors) {
  if (!old) check_requests(call, doc, doc["spec"]["spec"], "spec.spec", errors);
}

// Removes the status entries of deallocated devices.
void claim_status(Call&, Value& doc, const Value& old) {
  std::set<std::string> gone;
  for (const Value& r : old["status"]["allocation"]["devices"]["results"].items()) {
    gone.insert(key_of(r));
  }
  for (const Value& r : doc["status"]["allocation"]["devices"]["results"].items()) {
    gone.erase(key_of(r));
  }
  if (gone.empty() || doc["status"]["devices"].empty()) return;
  Value left = Value::array();
  for (const Value& device : doc["status"]["devices"].items()) {
    if (!gone.contains(key_of(device))) left.push_back(device);
  }
  if (left.empty()) {
    doc.member("status").erase("devices");
  } else {
    doc.member("status").set("devices", std::move(left));
  }
}

// Sets timeAdded on device taints.
Result<void> slice_create(Call& call, Value& doc) {
  Value* devices = doc.member("spec").find("devices");
  if (devices == nullptr || !devices->is_array()) return {};
  for (Value& device : devices->mutable_items()) {
    Value* taints = device.find("taints");
    if (taints == nullptr || !taints->is_array()) continue;
    for (Value& taint : taints->mutable_items()) {
      if (taint["timeAdded"].is_null()) taint.set("timeAdded", call.core.now());
    }
  }
  return {};
}

Result<void> slice_update(Call& call, Value& doc, const Value&) { return slice_create(call, doc); }

}  // namespace skiff::registry::devices

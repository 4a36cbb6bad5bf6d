// Strategies for ResourceClaims and ResourceSlices (resource.k8s.io).
#include <set>

#include "skiff/api/editors/resource.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::devices {
namespace {

namespace resourcev1 = api::resourcev1;

using resourcev1::ResourceClaim;

constexpr const char* kAdminLabel = "resource.kubernetes.io/admin-access";

// `Device` is an allocation result or a device's status.
template <class Device>
std::string key_of(Device device) {
  return device.driver() + "/" + device.pool() + "/" + device.device() + "/" + device.share_id();
}

// Admin access reaches devices that others use, so the namespace must be labeled for it.
void check_admin_access(Call& call, const Value& doc, const std::string& path,
                        api::FieldErrors& errors) {
  const ItemPtr item =
      call.core.find_for(call.context, "namespaces", "", api::object_meta(doc).namespace_());
  if (item && api::object_meta(object_of(item)->root()).labels()[kAdminLabel] == "true") return;
  errors.forbidden(path, std::string("admin access to devices requires the `") + kAdminLabel +
                             ": true` label on the containing namespace");
}

void check_requests(Call& call, const Value& doc, resourcev1::ResourceClaimSpec spec,
                    const std::string& path, api::FieldErrors& errors) {
  const auto requests = spec.devices().requests();
  for (std::size_t i = 0; i < requests.size(); ++i) {
    if (!requests[i].exactly().admin_access()) continue;
    const std::string here = fmt::format("{}.devices.requests[{}].adminAccess", path, i);
    return check_admin_access(call, doc, here, errors);
  }
}

}  // namespace

void check_claim(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors) {
  if (!old) return check_requests(call, doc, ResourceClaim(doc).spec(), "spec", errors);
  if (call.target.subresource != "status" || ResourceClaim(*old).status().has_allocation()) return;
  const auto results = ResourceClaim(doc).status().allocation().devices().results();
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (!results[i].admin_access()) continue;
    const std::string here = fmt::format("status.allocation.devices.results[{}].adminAccess", i);
    return check_admin_access(call, doc, here, errors);
  }
}

void check_template(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors) {
  if (old) return;
  check_requests(call, doc, resourcev1::ResourceClaimTemplate(doc).spec().spec(), "spec.spec",
                 errors);
}

// Removes the status entries of deallocated devices.
void claim_status(Call&, Value& doc, const Value& old) {
  std::set<std::string> deallocated;
  for (const auto r : ResourceClaim(old).status().allocation().devices().results())
    deallocated.insert(key_of(r));
  for (const auto r : ResourceClaim(doc).status().allocation().devices().results())
    deallocated.erase(key_of(r));
  if (deallocated.empty() || ResourceClaim(doc).status().devices().empty()) return;
  api::edit<ResourceClaim>(doc).status().devices().erase_if(
      [&](auto device) { return deallocated.contains(key_of(device)); });
}

Result<void> taint_rule_create(Call& call, Value& doc) {
  const auto taint = api::edit<resourcev1::DeviceTaintRule>(doc).spec().taint();
  if (!taint.view().has_time_added()) taint.set_time_added(call.core.now());
  return {};
}

// tolerationSeconds count from the moment at which the taint gets its effect.
Result<void> taint_rule_update(Call& call, Value& doc, const Value& old) {
  const auto before = resourcev1::DeviceTaintRule(old).spec().taint();
  const auto taint = api::edit<resourcev1::DeviceTaintRule>(doc).spec().taint();
  if (taint.view().effect().str() != before.effect().str() &&
      taint.view().time_added() == before.time_added())
    taint.clear_time_added();
  return taint_rule_create(call, doc);
}

// Sets timeAdded on device taints.
Result<void> slice_create(Call& call, Value& doc) {
  for (const auto device : api::edit<resourcev1::ResourceSlice>(doc).spec().devices().items()) {
    for (const auto taint : device.taints().items()) {
      if (!taint.view().has_time_added()) taint.set_time_added(call.core.now());
    }
  }
  return {};
}

}  // namespace skiff::registry::devices

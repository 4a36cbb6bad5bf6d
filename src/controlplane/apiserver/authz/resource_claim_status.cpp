#include "authz/resource_claim_status.hpp"

#include <algorithm>

#include "skiff/api/codec.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/views/resource.hpp"

namespace skiff::apiserver {
namespace {

namespace resourcev1 = api::resourcev1;

using DeviceStatuses = api::ListView<resourcev1::AllocatedDeviceStatus>;

constexpr const char* kNodeNameExtra = "authentication.kubernetes.io/node-name";

// Returns "" if any of the verbs is allowed, or else the error message for the first.
std::string denial_message(AccessChecks& checks, const User& user,
                           const std::vector<std::string>& verbs, std::string_view subresource,
                           const std::string& ns, const std::string& name) {
  std::string first;
  for (const std::string& verb : verbs) {
    const Attributes a{.verb = verb,
                       .group = "resource.k8s.io",
                       .resource = "resourceclaims",
                       .subresource = std::string(subresource),
                       .ns = ns,
                       .name = name};
    if (checks.allows(user, a)) return "";
    if (first.empty()) first = forbidden_error(user, a).message;
  }
  return first;
}

// The only node that the devices can be used on; "" when there are more.
std::string node_of(resourcev1::AllocationResult allocation) {
  constexpr std::size_t kFirst = 0;
  const auto terms = allocation.node_selector().node_selector_terms();
  const auto fields = terms[kFirst].match_fields();
  const auto nodes = fields[kFirst].values();
  const bool single_node = terms.size() == 1 && terms[kFirst].match_expressions().empty() &&
                           fields.size() == 1 && nodes.size() == 1 &&
                           fields[kFirst].key() == "metadata.name" &&
                           fields[kFirst].operator_() == "In";
  return single_node ? nodes[kFirst] : "";
}

// Returns true if the user's token is bound to a pod on `node`.
bool is_bound_to_node(const User& user, const std::string& node) {
  return !node.empty() && std::ranges::any_of(user.extra, [&](const auto& extra) {
    return extra.first == kNodeNameExtra && extra.second == std::vector<std::string>{node};
  });
}

// Returns the drivers whose device statuses were added, removed or changed.
std::set<std::string> changed_drivers(DeviceStatuses now, DeviceStatuses before) {
  std::set<std::string> out;
  for (const auto& [list, other] : {std::pair(&now, &before), std::pair(&before, &now)}) {
    const auto others = other->json().items();
    for (const auto device : *list) {
      if (std::ranges::find(others, device.json()) != others.end()) continue;
      out.insert(device.driver());
    }
  }
  return out;
}

}  // namespace

Result<void> admit_claim_status(AccessChecks& checks, const registry::AdmissionRequest& request) {
  const api::Resource& resource = *request.resource;
  const bool applies = resource.is("resource.k8s.io", "resourceclaims") && request.old &&
                       request.object && request.target->subresource == "status";
  if (!applies || !api::feature_enabled("DRAResourceClaimGranularStatusAuthorization")) return {};
  const User& user = *request.context->user;
  const auto now = resourcev1::ResourceClaim(*request.object).status();
  const auto before = resourcev1::ResourceClaim(*request.old).status();
  api::FieldErrors errors;
  const bool binds = now.allocation().json() != before.allocation().json() ||
                     now.reserved_for().json() != before.reserved_for().json();
  const std::string reason =
      binds ? denial_message(checks, user, {"update", "patch"}, "binding", "", "") : "";
  if (!reason.empty()) {
    errors.forbidden("status.allocation",
                     "changing status.allocation or status.reservedFor requires "
                     "resource=\"resourceclaims/binding\", verb=\"update\" permission: " +
                         reason);
  }
  if (now.has_allocation()) {
    std::vector<std::string> verbs = {"arbitrary-node:update", "arbitrary-node:patch"};
    if (is_bound_to_node(user, node_of(now.allocation()))) {
      verbs.insert(verbs.begin(), {"associated-node:update", "associated-node:patch"});
    }
    for (const std::string& driver : changed_drivers(now.devices(), before.devices())) {
      const std::string denial =
          denial_message(checks, user, verbs, "driver", request.target->ns, driver);
      if (denial.empty()) continue;
      errors.forbidden("status.devices",
                       "changing status.devices requires resource=\"resourceclaims/driver\", "
                       "verb=\"" +
                           verbs.front() + "\" permission: " + denial);
    }
  }
  if (errors.empty()) return {};
  return errors.to_error(resource.group, resource.kind, request.target->name);
}

}  // namespace skiff::apiserver

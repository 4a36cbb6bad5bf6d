#include "authz/resource_claim_status.hpp"

#include <algorithm>

#include "skiff/api/codec.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr const char* kNodeOfToken = "authentication.kubernetes.io/node-name";

// Empty: one of the verbs is allowed. Else why the first is not.
std::string rejection(AccessChecks& checks, const User& user, const std::vector<std::string>& verbs,
                      std::string_view subresource, const std::string& ns,
                      const std::string& name) {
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
std::string node_of(const Value& allocation) {
  constexpr std::size_t kFirst = 0;
  const Value& terms = allocation["nodeSelector"]["nodeSelectorTerms"];
  const Value& fields = terms[kFirst]["matchFields"];
  const Value& nodes = fields[kFirst]["values"];
  const bool one = terms.size() == 1 && terms[kFirst]["matchExpressions"].empty() &&
                   fields.size() == 1 && nodes.size() == 1;
  return one ? nodes[kFirst].as_string() : "";
}

// Its token was made for a pod on that node.
bool runs_on(const User& user, const std::string& node) {
  return !node.empty() && std::ranges::any_of(user.extra, [&](const auto& extra) {
    return extra.first == kNodeOfToken && extra.second == std::vector<std::string>{node};
  });
}

// Drivers of which a device's entry came, went or changed.
std::set<std::string> changed_drivers(const Value& now, const Value& before) {
  std::set<std::string> out;
  for (const auto& [list, other] : {std::pair(&now, &before), std::pair(&before, &now)}) {
    const auto others = other->items();
    for (const Value& device : list->items()) {
      if (std::ranges::find(others, device) != others.end()) continue;
      out.insert(device["driver"].as_string());
    }
  }
  return out;
}

}  // namespace

Result<void> admit_claim_status(AccessChecks& checks, const registry::AdmissionRequest& request) {
  const api::Resource& kind = *request.resource;
  const bool concerns = kind.is("resource.k8s.io", "resourceclaims") && request.old &&
                        request.object && request.target->subresource == "status";
  if (!concerns) return {};
  const User& user = *request.context->user;
  const Value& now = (*request.object)["status"];
  const Value& before = (*request.old)["status"];
  api::FieldErrors errors;
  const bool binds =
      now["allocation"] != before["allocation"] || now["reservedFor"] != before["reservedFor"];
  const std::string reason =
      binds ? rejection(checks, user, {"update", "patch"}, "binding", "", "") : "";
  if (!reason.empty()) {
    errors.forbidden("status.allocation",
                     "changing status.allocation or status.reservedFor requires "
                     "resource=\"resourceclaims/binding\", verb=\"update\" permission: " +
                         reason);
  }
  if (now["allocation"].is_object()) {
    std::vector<std::string> verbs = {"arbitrary-node:update", "arbitrary-node:patch"};
    if (runs_on(user, node_of(now["allocation"]))) {
      verbs.insert(verbs.begin(), {"associated-node:update", "associated-node:patch"});
    }
    for (const std::string& driver : changed_drivers(now["devices"], before["devices"])) {
      const std::string no = rejection(checks, user, verbs, "driver", request.target->ns, driver);
      if (no.empty()) continue;
      errors.forbidden("status.devices",
                       "changing status.devices requires resource=\"resourceclaims/driver\", "
                       "verb=\"" +
                           verbs.front() + "\" permission: " + no);
    }
  }
  if (errors.empty()) return {};
  return errors.to_error(kind.group, kind.kind, request.target->name);
}

}  // namespace skiff::apiserver

#include "server/gateway_status.hpp"

#include <algorithm>

#include "config/gateway_ports.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/features/ingress/editors/gateway.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// In alphabetical order, as the API requires. The conformance suite selects its tests by these.
constexpr std::string_view kSupportedFeatures =
    "BackendTLSPolicy GRPCRoute GRPCRouteNamedRouteRule Gateway GatewayAddressEmpty "
    "GatewayBackendClientCertificate GatewayFrontendClientCertificateValidation "
    "GatewayFrontendClientCertificateValidationInsecureFallback GatewayHTTPListenerIsolation "
    "GatewayHTTPSListenerDetectMisdirectedRequests GatewayInfrastructurePropagation "
    "GatewayPort8080 GatewayStaticAddresses HTTPRoute HTTPRoute303RedirectStatusCode "
    "HTTPRoute307RedirectStatusCode HTTPRoute308RedirectStatusCode HTTPRouteBackendProtocolH2C "
    "HTTPRouteBackendProtocolWebSocket HTTPRouteBackendRequestHeaderModification "
    "HTTPRouteBackendTimeout HTTPRouteCORS HTTPRouteDestinationPortMatching HTTPRouteHostRewrite "
    "HTTPRouteMethodMatching HTTPRouteNamedRouteRule HTTPRouteParentRefPort HTTPRoutePathRedirect "
    "HTTPRoutePathRewrite HTTPRoutePortRedirect HTTPRouteQueryParamMatching HTTPRouteRequestMirror "
    "HTTPRouteRequestMultipleMirrors HTTPRouteRequestPercentageMirror HTTPRouteRequestTimeout "
    "HTTPRouteResponseHeaderModification HTTPRouteSchemeRedirect ListenerSet ReferenceGrant "
    "TLSRoute TLSRouteModeMixed TLSRouteModeTerminate";

// The types that are present only while they apply.
constexpr const char* kOptionalConditions[] = {"InsecureFrontendValidationMode", "PartiallyInvalid",
                                               "ResolvedRefs", kSharedPortCondition,
                                               kOwnPortCondition};

template <class Status>
void set_conditions(Editor<Status> status, const Conditions& conditions, api::ObjectView object,
                    WallTime now) {
  for (const Condition& c : conditions) {
    const api::ConditionUpdate update{c.type, c.status ? "True" : "False", c.reason, c.message};
    api::set_condition(status, update, now);
  }
  for (const char* type : kOptionalConditions) {
    if (std::ranges::count(conditions, type, &Condition::type) > 0) continue;
    api::remove_condition(status, type);
  }
  for (const auto condition : status.conditions().items()) {
    condition.set_observed_generation(object.generation());
  }
}

// Writes the parents of a route or the ancestors of a policy. `ref_of` reads the reference of an
// entry, and `set_ref` writes it.
template <class Entry, class RefOf, class SetRef>
void set_entries(api::ListEditor<Entry> entries, ListView<Entry> previous,
                 std::span<const ParentResult> results, api::ObjectView object, WallTime now,
                 const RefOf& ref_of, const SetRef& set_ref) {
  entries.reset();
  for (const auto old : previous) {
    if (old.controller_name() != kGatewayController) entries.add(old);
  }
  for (const ParentResult& result : results) {
    const Editor<Entry> entry = entries.add();
    set_ref(entry, *result.parent);
    entry.set_controller_name(kGatewayController);
    for (const auto old : previous) {
      if (old.controller_name() == kGatewayController && ref_of(old) == *result.parent) {
        entry.set_conditions(old.conditions());
      }
    }
    set_conditions(entry, result.conditions, object, now);
  }
}

bool is_programmed(const ListenerResult& listener) {
  return std::ranges::any_of(listener.conditions,
                             [](const Condition& c) { return c.type == "Programmed" && c.status; });
}

void apply_proxy_ports(ListenerResult& listener, std::span<const Ptr<corev1::Node>> nodes) {
  std::string error;
  bool any_reports = false;  // a node without a kubelet cannot
  for (const Ptr<corev1::Node>& node : nodes) {
    if (!api::is_ready(*node)) continue;
    any_reports |= node->annotations().contains(kPortsAnnotation);
    const std::optional<ProxyPort> port = find_proxy_port(*node, listener.proxy_port);
    if (port && port->error.empty()) return;
    if (port) error = port->error;
  }
  if (!error.empty()) {
    override_true_condition(listener.conditions, {"Accepted", false, "PortUnavailable", error});
    override_true_condition(listener.conditions, {"Programmed", false, "Pending", error});
  } else if (any_reports || is_own_port(listener.proxy_port)) {
    override_true_condition(listener.conditions,
                            {"Programmed", false, "Pending", "No node has opened the port"});
  }
}

}  // namespace

std::optional<ProxyPort> find_proxy_port(corev1::Node node, std::uint16_t number) {
  for (ProxyPort& port : proxy_ports(node)) {
    if (port.number == number || (port.for_ingresses && number == (port.tls ? 443 : 80))) {
      return std::move(port);
    }
  }
  return std::nullopt;
}

void override_true_condition(Conditions& conditions, Condition replacement) {
  const auto found = std::ranges::find(conditions, replacement.type, &Condition::type);
  if (found != conditions.end() && found->status) *found = std::move(replacement);
}

void apply_proxy_ports(GatewayResult& result, std::span<const Ptr<corev1::Node>> nodes) {
  if (std::ranges::none_of(result.listeners, is_programmed)) return;
  for (ListenerResult& listener : result.listeners) {
    if (is_programmed(listener)) apply_proxy_ports(listener, nodes);
  }
  if (std::ranges::any_of(result.listeners, is_programmed)) return;
  override_true_condition(result.conditions,
                          {"Programmed", false, "Pending", "No listener's port is open"});
}

Document<gatewayv1::GatewayClassStatus> class_status(gatewayv1::GatewayClass object, WallTime now) {
  Condition accepted{"Accepted", true, "Accepted", "Handled by the built-in ingress proxy"};
  if (const UnsupportedSettings settings = unsupported_in_class(object); settings.refuses()) {
    accepted = {"Accepted", false, "InvalidParameters", settings.rejection_message()};
  }
  Document<gatewayv1::GatewayClassStatus> out(object.status());
  set_conditions(out.edit(), {accepted}, object, now);
  out.edit().supported_features().reset();
  for (const std::string_view name : split(kSupportedFeatures, ' ')) {
    out.edit().supported_features().add().set_name(name);
  }
  return out;
}

Document<gatewayv1::GatewayStatus> listeners_status(ListenerOwner owner,
                                                    const GatewayResult& result, WallTime now) {
  Document<gatewayv1::GatewayStatus> out(owner.status());
  const auto status = out.edit();
  set_conditions(status, result.conditions, owner, now);
  status.listeners().reset();
  for (const ListenerResult& listener : result.listeners) {
    const auto entry = status.listeners().add().set_name(listener.name);
    for (const auto old : owner.status().listeners()) {
      if (old.name() == listener.name) entry.set_conditions(old.conditions());
    }
    set_conditions(entry, listener.conditions, owner, now);
    entry.set_attached_routes(listener.routes).supported_kinds().reset();
    for (const std::string& kind : listener.kinds) {
      entry.supported_kinds().add().set_group(kGatewayGroup).set_kind(kind);
    }
  }
  return out;
}

Document<gatewayv1::RouteStatus> route_status(GatewayRoute route,
                                              std::span<const ParentResult> results, WallTime now) {
  Document<gatewayv1::RouteStatus> out;
  set_entries(
      out.edit().parents(), route.status().parents(), results, route, now,
      [](auto entry) { return entry.parent_ref(); },
      [](auto entry, auto ref) { entry.set_parent_ref(ref); });
  return out;
}

Document<gatewayv1::PolicyStatus> policy_status(gatewayv1::BackendTLSPolicy policy,
                                                std::span<const ParentResult> results,
                                                WallTime now) {
  Document<gatewayv1::PolicyStatus> out;
  set_entries(
      out.edit().ancestors(), policy.status().ancestors(), results, policy, now,
      [](auto entry) { return entry.ancestor_ref(); },
      [](auto entry, auto ref) { entry.set_ancestor_ref(ref); });
  return out;
}

}  // namespace skiff::ingress

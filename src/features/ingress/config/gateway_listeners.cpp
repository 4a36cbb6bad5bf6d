#include "config/gateway_listeners.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

using ListenerState = PlannedListener::State;

constexpr const char* kProgrammedMessage = "Programmed in the ingress proxy on every node";
constexpr const char* kSomeInvalidMessage = "Some listeners are invalid; see their conditions";

std::vector<std::string> route_kinds_of(const std::string& protocol) {
  if (protocol == "HTTP" || protocol == "HTTPS") return {"HTTPRoute", "GRPCRoute"};
  if (protocol == "TLS") return {"TLSRoute"};
  return {};
}

Condition select_route_kinds(PlannedListener& l) {
  const std::vector<std::string> supported = route_kinds_of(l.spec.protocol());
  const auto kinds = l.spec.allowed_routes().kinds();
  if (kinds.empty()) l.result.kinds = supported;
  Condition out = resolved_refs();
  for (const auto kind : kinds) {
    if ((kind.has_group() && kind.group() != kGatewayGroup) ||
        std::ranges::count(supported, kind.kind()) == 0) {
      out = {"ResolvedRefs", false, "InvalidRouteKinds",
             "The protocol " + l.spec.protocol() + " does not support the kind " + kind.kind()};
    } else if (std::ranges::count(l.result.kinds, kind.kind()) == 0) {
      l.result.kinds.push_back(kind.kind());
    }
  }
  return out;
}

Condition select_certificates(PlannedListener& l, const GatewayReferences& references) {
  if (!l.tls || l.settings.mode == GatewayListener::Mode::pass_through) return resolved_refs();
  Condition out{"ResolvedRefs", false, "InvalidCertificateRef", "A certificateRef is required"};
  for (const auto ref : l.spec.tls().certificate_refs()) {
    out =
        references.check_certificate({l.owner.kind(), l.owner.ns()}, ref, "InvalidCertificateRef");
    if (!out.status) break;
    l.certificates.push_back(target_of(ref, l.owner.ns()));
  }
  return out;
}

bool allows_insecure_fallback(gatewayv1::FrontendTLSValidation validation) {
  return validation.mode() == "AllowInsecureFallback";
}

Condition select_client_cas(PlannedListener& l, const GatewayReferences& references) {
  const gatewayv1::Gateway gateway = l.gateway->object;
  const auto validation = frontend_validation(gateway, l.port());
  if (l.spec.protocol() != "HTTPS" || !validation.is_set()) return resolved_refs();
  l.settings.client_certificates = allows_insecure_fallback(validation)
                                       ? GatewayListener::ClientCertificates::requested
                                       : GatewayListener::ClientCertificates::required;
  l.settings.client_ca = fmt::format("gateway/{}:{}", gateway.key().to_string(), l.port());
  return references.check_ca_bundles({"Gateway", gateway.ns()}, validation.ca_certificate_refs(),
                                     "InvalidCACertificateKind", l.client_ca_bundles);
}

// Why a listener with a supported protocol must refuse its traffic.
std::optional<Condition> refusal_of(const PlannedListener& l) {
  std::string rejection = unsupported_in_listener(l.spec).rejection_message();
  if (!rejection.empty()) return Condition{"Accepted", false, "UnsupportedValue", rejection};
  if (l.settings.client_ca.empty() || !l.client_ca_bundles.empty()) return std::nullopt;
  return Condition{"Accepted", false, "NoValidCACertificate",
                   "No CA for client certificates is valid"};
}

// Sets the address that the Gateway requests. Returns a condition if the request is unsupported.
std::optional<Condition> read_requested_address(PlannedGateway& gateway) {
  std::set<std::string> values;
  for (const auto address : gateway.object.spec().addresses()) {
    if (!address.type().empty() && address.type() != "IPAddress") {
      return Condition{"Accepted", false, "UnsupportedAddress",
                       "Only addresses of the type IPAddress are supported"};
    }
    if (!address.value().empty()) values.insert(address.value());
  }
  if (values.size() > 1) {
    return Condition{"Programmed", false, "AddressNotUsable",
                     "Only one address can be requested, from the Service CIDR"};
  }
  if (!values.empty()) gateway.result.requested_address = *values.begin();
  return std::nullopt;
}

std::size_t count_serving(const std::vector<PlannedListener*>& listeners) {
  return static_cast<std::size_t>(
      std::ranges::count(listeners, ListenerState::serving, &PlannedListener::state));
}

}  // namespace

NamespaceFilter::NamespaceFilter(gatewayv1::RouteNamespaces spec, std::string own_namespace,
                                 const char* default_from)
    : own_namespace_(std::move(own_namespace)),
      from_(spec.from().empty() ? default_from : spec.from()) {
  if (auto selector = api::LabelSelector::from(spec.selector().json())) selector_ = *selector;
}

bool NamespaceFilter::allows(const std::string& ns, const GatewayInputs& inputs) const {
  if (from_ != "Selector") return from_ == "All" || (from_ == "Same" && ns == own_namespace_);
  return selector_ && selector_->matches(inputs.find_namespace(ns)->labels().json());
}

PlannedGateway::PlannedGateway(gatewayv1::Gateway gateway, gatewayv1::GatewayClass gateway_class,
                               const GatewayReferences& references)
    : object(gateway),
      listener_set_namespaces(gateway.spec().allowed_listeners().namespaces(), gateway.ns(),
                              "None") {
  rejection = read_requested_address(*this);
  if (gateway.spec().infrastructure().has_parameters_ref() ||
      unsupported_in_class(gateway_class).refuses()) {
    rejection = Condition{"Accepted", false, "InvalidParameters",
                          "A parametersRef in the Gateway or its class is not supported"};
  }
  if (const auto ref = gateway.spec().tls().backend().client_certificate_ref(); ref.is_set()) {
    refs =
        references.check_certificate({"Gateway", gateway.ns()}, ref, "InvalidClientCertificateRef");
  }
}

std::optional<Condition> PlannedGateway::find_conflict(const PlannedListener& l) const {
  const auto known = tls_by_port_.find(l.port());
  if (known == tls_by_port_.end() || l.spec.protocol() == "UDP") return std::nullopt;
  if (known->second != l.tls || route_kinds_of(l.spec.protocol()).empty()) {
    return Condition{"Conflicted", true, "ProtocolConflict",
                     "Another listener has the port with a different protocol"};
  }
  if (!hosts_.contains({l.port(), l.host()})) return std::nullopt;
  return Condition{"Conflicted", true, "HostnameConflict",
                   "Another listener has the same port and hostname"};
}

void PlannedGateway::evaluate(PlannedListener& l, const GatewayReferences& references) {
  const bool passes_through = l.spec.tls().mode() == "Passthrough";
  const Condition kinds = select_route_kinds(l);
  const Condition certificates = select_certificates(l, references);
  const Condition client_cas = select_client_cas(l, references);
  const std::optional<Condition> conflict = find_conflict(l);
  Condition accepted{"Accepted", true, "Accepted", "The listener is accepted"};
  Condition programmed{"Programmed", false, "Invalid", "The listener is not valid"};
  if (conflict) {
    accepted = {"Accepted", false, conflict->reason, conflict->message};
    programmed = {"Programmed", false, conflict->reason, conflict->message};
  } else if (route_kinds_of(l.spec.protocol()).empty()) {
    accepted = {"Accepted", false, "UnsupportedProtocol", "Only HTTP, HTTPS and TLS are supported"};
  } else if (passes_through && l.spec.protocol() != "TLS") {
    accepted = {"Accepted", false, "UnsupportedValue", "Passthrough needs the protocol TLS"};
  } else if (rejection) {
    programmed.message = rejection->message;
  } else {
    tls_by_port_.emplace(l.port(), l.tls);
    hosts_.emplace(l.port(), l.host());
    const std::optional<Condition> refusal = refusal_of(l);
    if (refusal) accepted = *refusal;
    l.state = refusal ? ListenerState::refusing : ListenerState::serving;
    if (!certificates.status || l.result.kinds.empty()) l.state = ListenerState::invalid;
  }
  if (l.state == ListenerState::serving) {
    programmed = {"Programmed", true, "Programmed", kProgrammedMessage};
  }
  const Condition& tls_refs = certificates.status ? client_cas : certificates;
  l.result.conditions = {accepted, tls_refs.status ? kinds : tls_refs, programmed,
                         conflict.value_or(Condition{"Conflicted", false, "NoConflicts",
                                                     "No conflicts with other listeners"})};
}

std::vector<PlannedListener*> PlannedGateway::add_listeners(ListenerOwner owner,
                                                            const GatewayReferences& references) {
  std::vector<PlannedListener*> added;
  for (const auto spec : owner.spec().listeners()) {
    const NamespaceFilter namespaces(spec.allowed_routes().namespaces(), owner.ns(), "Same");
    PlannedListener& l = listeners.emplace_back(PlannedListener{this, owner, spec, namespaces});
    l.result.name = spec.name();
    l.settings.host = l.host();
    l.settings.claimant = {owner.ns(), object.ns()};
    l.tls = spec.protocol() == "HTTPS" || spec.protocol() == "TLS";
    if (spec.protocol() == "TLS") {
      l.settings.mode = spec.tls().mode() == "Passthrough" ? GatewayListener::Mode::pass_through
                                                           : GatewayListener::Mode::terminate;
    }
    evaluate(l, references);
    added.push_back(&l);
  }
  return added;
}

void summarize_gateway(PlannedGateway& gateway, const std::vector<PlannedListener*>& own) {
  const bool any =
      std::ranges::count(gateway.listeners, ListenerState::serving, &PlannedListener::state) > 0;
  Condition accepted{"Accepted", true, "Accepted", "The Gateway is accepted"};
  Condition programmed{"Programmed", true, "Programmed", kProgrammedMessage};
  if (gateway.rejection) {
    programmed = {"Programmed", false, "Invalid", gateway.rejection->message};
    (gateway.rejection->type == accepted.type ? accepted : programmed) = *gateway.rejection;
  } else if (count_serving(own) < own.size()) {
    accepted = {"Accepted", any, "ListenersNotValid", kSomeInvalidMessage};
    if (!any) programmed = {"Programmed", false, "Invalid", "No listener is valid"};
  }
  Condition refs = gateway.refs;
  bool insecure = false;
  for (const PlannedListener* l : own) {
    gateway.result.listeners.push_back(l->result);
    const Condition& listener_refs =
        *std::ranges::find(l->result.conditions, refs.type, &Condition::type);
    if (refs.status && !listener_refs.status) {
      refs = {"ResolvedRefs", false, "ListenersNotResolved", listener_refs.message};
    }
  }
  for (const PlannedListener& l : gateway.listeners) {
    insecure |= l.settings.client_certificates == GatewayListener::ClientCertificates::requested;
  }
  gateway.result.conditions = {accepted, programmed, refs};
  if (!insecure) return;
  gateway.result.conditions.push_back({"InsecureFrontendValidationMode", true,
                                       "ConfigurationChanged",
                                       "Clients without a valid certificate are served"});
}

GatewayResult summarize_listener_set(const std::vector<PlannedListener*>& listeners) {
  GatewayResult out;
  const std::size_t serving = count_serving(listeners);
  out.conditions = {{"Accepted", true, "Accepted", "The ListenerSet is accepted"},
                    {"Programmed", true, "Programmed", kProgrammedMessage}};
  if (serving < listeners.size()) {
    out.conditions.front() = {"Accepted", serving > 0, "ListenersNotValid", kSomeInvalidMessage};
  }
  if (serving == 0) {
    out.conditions.back() = {"Programmed", false, "ListenersNotValid", "No listener is valid"};
  }
  for (const PlannedListener* l : listeners) out.listeners.push_back(l->result);
  return out;
}

}  // namespace skiff::ingress

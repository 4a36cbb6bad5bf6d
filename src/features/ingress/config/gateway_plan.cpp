#include "config/gateway_plan.hpp"

#include <algorithm>

#include "config/namespace_budget.hpp"
#include "config/reference_grant.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/base/activity.hpp"
#include "skiff/base/text.hpp"

namespace skiff::ingress {
namespace {

struct Listener {
  gatewayv1::Gateway gateway;
  gatewayv1::Listener spec;
  std::uint16_t port = 0;  // on the node
  bool tls = false;
  std::optional<api::LabelSelector> namespaces;  // of allowedRoutes, if it is valid
  std::set<std::string> routes;                  // attached ones
  const Value* last_route = nullptr;             // that a parentRef has named
  bool allows_last_route = false, matches_last_route_host = false;
  bool serves = false;
  bool refuses = false;  // its port is open, and its routes answer 403
  ListenerResult result;

  const std::string& host() const { return spec.hostname(); }
};

// An absent group or kind matches.
template <class Reference>
bool is_kind(Reference ref, std::string_view group, std::string_view kind) {
  return (!ref.has_group() || ref.group() == group) && (!ref.has_kind() || ref.kind() == kind);
}

Activity::View activity_of(api::ObjectView object, std::string_view resource) {
  return {"rules", resource, object.ns(), object.name(), object.uid()};
}

// About the memory of an HTTPRoute's routes for one host on one listener, in bytes.
std::size_t size_per_host(GatewayRoute route) {
  std::size_t bytes = 0;
  for (const auto rule : route.spec().rules()) {
    const std::size_t bytes_per_match = kRouteBytes + rule.filters().json().footprint() +
                                        rule.backend_refs().json().footprint() / 2;
    bytes += rule.matches().json().footprint() / 2 +
             std::max<std::size_t>(rule.matches().size(), 1) * bytes_per_match;
  }
  return bytes;
}

// The proxy compiles a pattern once, however many listeners and hosts share it.
std::vector<std::string> patterns_of_route(GatewayRoute object) {
  std::vector<std::string> out;
  const auto no_backend = [](gatewayv1::BackendObjectReference) { return false; };
  for (Route& route : routes_of(object, {""}, 0, no_backend)) {
    if (route.pattern) out.push_back(std::move(route.path));
    for (Fields* fields : {&route.header_patterns, &route.query_patterns}) {
      for (auto& field : *fields) out.push_back(std::move(field.second));
    }
  }
  return out;
}

class Planner {
 public:
  Planner(const GatewayInputs& inputs, const WebPorts& web_ports)
      : inputs_(inputs), web_ports_(web_ports) {}

  Task<GatewayPlan> run() {
    constexpr std::size_t kGrantsPerTurn = 256;
    for (std::size_t i = 0; i < inputs_.grants.size(); ++i) {
      index_grant(inputs_.grants[i]);
      if ((i + 1) % kGrantsPerTurn == 0) co_await yield();
    }
    for (const auto& gateway : inputs_.gateways) {
      if (gateway->deleting() || !has_builtin_class(*gateway)) continue;
      isolate(activity_of(*gateway, "gateway.networking.k8s.io/v1/gateways"),
              [&] { add_gateway(*gateway); });
      co_await yield();
    }
    for (const auto& route : inputs_.routes) {
      if (route->deleting()) continue;
      co_await add_route(*route);
      co_await yield();
    }
    for (auto& [gateway, listeners] : listeners_) {
      for (Listener& l : listeners) {
        l.result.routes = l.routes.size();
        plan_.results.gateways[gateway].listeners.push_back(std::move(l.result));
      }
    }
    co_return std::move(plan_);
  }

 private:
  bool has_builtin_class(gatewayv1::Gateway gateway) const {
    const std::string& name = gateway.spec().gateway_class_name();
    return std::ranges::any_of(inputs_.classes, [&](const auto& c) {
      return c->name() == name && c->spec().controller_name() == kGatewayController;
    });
  }

  void index_grant(const Ptr<gatewayv1::ReferenceGrant>& grant) {
    for (const auto target : grant->spec().to()) {
      auto& grants = grants_[{grant->ns(), target.name()}];
      if (grants.empty() || grants.back() != grant) grants.push_back(grant);
    }
  }

  // Whether a reference from one namespace into another is allowed there.
  bool is_reference_allowed(std::string_view group, std::string_view kind, const std::string& from,
                            std::string_view to_group, std::string_view to_kind,
                            const NamespacedName& to) const {
    return from == to.ns || has_grant(group, kind, from, to_group, to_kind, {to.ns, ""}) ||
           has_grant(group, kind, from, to_group, to_kind, to);
  }

  // Searches the grants that list the name of `to`, which is empty for grants of all names.
  bool has_grant(std::string_view group, std::string_view kind, const std::string& from,
                 std::string_view to_group, std::string_view to_kind,
                 const NamespacedName& to) const {
    const auto grants = grants_.find(to);
    if (grants == grants_.end()) return false;
    const auto [known, added] =
        granted_.try_emplace({std::string(kind), from, std::string(to_kind), to}, false);
    if (!added) return known->second;
    return known->second = std::ranges::any_of(grants->second, [&](const auto& grant) {
             return grants_reference(*grant, {group, kind, from, ""},
                                     {to_group, to_kind, to.ns, to.name});
           });
  }

  void add_gateway(gatewayv1::Gateway gateway) {
    bool any = false, all = true;
    for (const auto spec : gateway.spec().listeners()) {
      Listener& l = listeners_[gateway.key()].emplace_back(Listener{gateway, spec});
      l.result.name = spec.name();
      auto selector =
          api::LabelSelector::from(spec.allowed_routes().namespaces().selector().json());
      if (selector) l.namespaces = std::move(*selector);
      evaluate_listener(l);
      any = any || l.serves;
      all = all && l.serves;
    }
    GatewayResult& result = plan_.results.gateways[gateway.key()];
    result.conditions = {
        {"Accepted", any, all ? "Accepted" : "ListenersNotValid",
         all ? "The Gateway is accepted" : "Some listeners are invalid; see their conditions"},
        {"Programmed", any, any ? "Programmed" : "Invalid",
         any ? "Programmed in the ingress proxy on every node" : "No listener is valid"}};
  }

  void evaluate_listener(Listener& l) {
    const std::string& protocol = l.spec.protocol();
    const std::int64_t port = l.spec.port();
    l.tls = protocol == "HTTPS";
    l.port = port == 80    ? web_ports_.http
             : port == 443 ? web_ports_.https
                           : static_cast<std::uint16_t>(port);
    Condition accepted{"Accepted", true, "Accepted", "The listener is accepted"};
    if (protocol != "HTTP" && !l.tls) {
      accepted = {"Accepted", false, "UnsupportedProtocol", "Only HTTP and HTTPS are supported"};
    } else if (l.tls && !l.spec.tls().mode().empty() && l.spec.tls().mode() != "Terminate") {
      accepted = {"Accepted", false, "UnsupportedValue", "Only TLS mode Terminate is supported"};
    }
    const Condition refs = evaluate_references(l);
    const auto known = plan_.ports.find(l.port);
    const bool conflict = known != plan_.ports.end() && known->second != l.tls;
    if (conflict)
      accepted = {"Accepted", false, "PortUnavailable",
                  "The port is in use with a different protocol"};
    l.serves = accepted.status && refs.status;
    if (l.serves) plan_.ports.emplace(l.port, l.tls);
    const std::string rejection = unsupported_in_listener(l.gateway, l.spec).rejection_message();
    if (l.serves && !rejection.empty()) {
      accepted = {"Accepted", false, "UnsupportedValue", rejection};
      refuse_listener(l);
    }
    l.result.conditions = {
        accepted,
        refs,
        {"Programmed", l.serves, l.serves ? "Programmed" : "Invalid",
         l.serves ? "Programmed in the ingress proxy on every node" : "The listener is not valid"},
        {"Conflicted", conflict, conflict ? "ProtocolConflict" : "NoConflicts",
         conflict ? "The port is in use with a different protocol"
                  : "No conflicts with other listeners"}};
  }

  void refuse_listener(Listener& l) {
    l.serves = false;
    l.refuses = true;
    if (l.host().empty()) return;
    Route& catch_all = plan_.routes.emplace_back();
    catch_all.name = "gateway/" + l.gateway.key().to_string();
    catch_all.ports = {l.port};
    catch_all.host = l.host();
    catch_all.multi_label_wildcard = catch_all.refused = true;
  }

  Condition evaluate_references(Listener& l) {
    const auto kinds = l.spec.allowed_routes().kinds();
    Condition out{"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
    const std::vector<std::string> supported = {"HTTPRoute", "GRPCRoute"};
    if (kinds.empty()) l.result.kinds = supported;
    for (const auto kind : kinds) {
      const std::string& name = kind.kind();
      if ((kind.has_group() && kind.group() != kGatewayGroup) ||
          std::ranges::count(supported, name) == 0) {
        out = {"ResolvedRefs", false, "InvalidRouteKinds",
               "Only HTTPRoute and GRPCRoute are supported"};
      } else if (std::ranges::count(l.result.kinds, name) == 0) {
        l.result.kinds.push_back(name);
      }
    }
    if (!l.tls) return out;
    for (const auto ref : l.spec.tls().certificate_refs()) {
      const NamespacedName secret = target_of(ref, l.gateway.ns());
      if (!is_kind(ref, "", "Secret")) {
        return {"ResolvedRefs", false, "InvalidCertificateRef",
                "A certificateRef must refer to a Secret"};
      }
      if (!is_reference_allowed(kGatewayGroup, "Gateway", l.gateway.ns(), "", "Secret", secret)) {
        return {"ResolvedRefs", false, "RefNotPermitted",
                "No ReferenceGrant in " + secret.ns + " allows the Secret " + secret.name};
      }
      const std::string problem = inputs_.certificate_error(secret);
      if (!problem.empty()) {
        return {"ResolvedRefs", false, "InvalidCertificateRef",
                "Secret " + secret.to_string() + ": " + problem};
      }
      CertificateUse use{secret, {}};
      if (!l.host().empty()) use.hosts = {l.host()};
      plan_.certificates.push_back({l.port, std::move(use)});
    }
    if (l.spec.tls().certificate_refs().empty()) {
      return {"ResolvedRefs", false, "InvalidCertificateRef", "HTTPS needs a certificateRef"};
    }
    return out;
  }

  bool allows_route(const Listener& l, GatewayRoute route) const {
    const std::string& from = l.spec.allowed_routes().namespaces().from();
    if (std::ranges::count(l.result.kinds, route.kind()) == 0) return false;
    if (from == "All") return true;
    if (from.empty() || from == "Same") return route.ns() == l.gateway.ns();
    return from == "Selector" && l.namespaces &&
           l.namespaces->matches(inputs_.find_namespace(route.ns())->labels().json());
  }

  // The listeners that a route is attached to, each once, with the hosts that it serves there.
  using Attachments = std::vector<std::pair<Listener*, std::vector<std::string>>>;

  struct AttachedRoute {
    Attachments attachments;
    std::vector<ParentResult> parents;
    std::vector<std::string> patterns;
    std::string limit_error;  // why the route is not served
  };

  Task<void> add_route(GatewayRoute route) {
    const std::string resource = "gateway.networking.k8s.io/v1/" + lower(route.kind()) + "s";
    const Activity::View view = activity_of(route, resource);
    AttachedRoute attached;
    if (!isolate(view, [&] { attached = attach_route(route); })) co_return;
    for (std::string& pattern : attached.patterns) {
      const Activity activity(view.operation, view.ns, view.name, view.resource, view.uid);
      api::RegexVerdict verdict;
      if (pattern_budget_.has_left(route.ns())) {
        auto checking = api::check_regex_offloading(std::move(pattern), api::RegexUse::route);
        verdict = co_await std::move(checking);
      }
      if (pattern_budget_.spend(route.ns(), [&] { return verdict.cost; })) continue;
      attached.limit_error = "The regular expressions of the namespace's routes are too expensive";
      break;
    }
    isolate(view, [&] { serve_route(route, std::move(attached)); });
  }

  AttachedRoute attach_route(GatewayRoute route) {
    const Condition refs = evaluate_backends(route);
    AttachedRoute out;
    auto& [attachments, parents, patterns, limit_error] = out;
    for (const auto parent : route.spec().parent_refs()) {
      if (!is_kind(parent, kGatewayGroup, "Gateway")) continue;
      const NamespacedName key = target_of(parent, route.ns());
      if (!plan_.results.gateways.contains(key)) continue;
      parents.push_back(
          {Document(parent), {attach(route, parent, listeners_[key], attachments), refs}});
    }
    std::size_t hosts = 0;
    for (const auto& attachment : attachments) hosts += attachment.second.size();
    if (hosts > 0 && !budget_.take(route.ns(), hosts * size_per_host(route))) {
      limit_error = "The namespace has too many combinations of listeners, hostnames and matches";
    } else if (hosts > 0) {
      patterns = patterns_of_route(route);
    }
    return out;
  }

  void serve_route(GatewayRoute route, AttachedRoute attached) {
    auto& [attachments, parents, patterns, limit_error] = attached;
    if (!limit_error.empty()) attachments.clear();
    for (ParentResult& parent : parents) {
      if (limit_error.empty() || !parent.conditions.front().status) continue;
      parent.conditions.front() = {"Accepted", false, "UnsupportedValue", limit_error};
    }
    const auto usable = [&](gatewayv1::BackendObjectReference b) {
      return evaluate_backend(route, b).status;
    };
    for (const auto& [l, names] : attachments) {
      l->routes.insert(route_name(route));
      if (!l->serves && !l->refuses) continue;
      for (Route& created : ingress::routes_of(route, names, l->port, usable)) {
        created.refused = created.refused || l->refuses;
        plan_.routes.push_back(std::move(created));
      }
    }
    if (!parents.empty()) plan_.results.routes[route_name(route)] = std::move(parents);
  }

  Condition attach(GatewayRoute route, gatewayv1::ParentReference parent,
                   std::vector<Listener>& listeners, Attachments& attachments) {
    bool named = false, allowed = false, host_matches = false;
    for (Listener& l : listeners) {
      if ((parent.has_section_name() && parent.section_name() != l.spec.name()) ||
          (parent.has_port() && parent.port() != l.spec.port())) {
        continue;
      }
      named = true;
      if (std::exchange(l.last_route, &route.json()) != &route.json()) {
        l.allows_last_route = allows_route(l, route);
        std::vector<std::string> hosts;
        if (l.allows_last_route) hosts = hosts_of(l, route);
        l.matches_last_route_host = !hosts.empty();
        if (l.matches_last_route_host) attachments.emplace_back(&l, std::move(hosts));
      }
      allowed = allowed || l.allows_last_route;
      host_matches = host_matches || l.matches_last_route_host;
    }
    if (host_matches) return {"Accepted", true, "Accepted", "The route is accepted"};
    if (!named) return {"Accepted", false, "NoMatchingParent", "The Gateway has no such listener"};
    if (!allowed) {
      return {"Accepted", false, "NotAllowedByListeners", "No listener allows this route"};
    }
    return {"Accepted", false, "NoMatchingListenerHostname",
            "No listener matches the route's hostnames"};
  }

  static std::vector<std::string> hosts_of(const Listener& l, GatewayRoute route) {
    const auto own = route.spec().hostnames();
    if (own.empty()) return {l.host()};
    std::vector<std::string> hosts;
    for (const std::string& host : own) {
      if (auto common = common_host(l.host(), host)) hosts.push_back(std::move(*common));
    }
    return hosts;
  }

  Condition evaluate_backend(GatewayRoute route, gatewayv1::BackendObjectReference backend) const {
    const NamespacedName service = target_of(backend, route.ns());
    if (!is_kind(backend, "", "Service")) {
      return {"ResolvedRefs", false, "InvalidKind", "A backendRef must refer to a Service"};
    }
    if (!is_reference_allowed(kGatewayGroup, route.kind(), route.ns(), "", "Service", service)) {
      return {"ResolvedRefs", false, "RefNotPermitted",
              "No ReferenceGrant in " + service.ns + " allows the Service " + service.name};
    }
    if (!inputs_.has_service(service)) {
      return {
          "ResolvedRefs", false, "BackendNotFound",
          "The Service " + service.to_string() + " does not exist or has the type ExternalName"};
    }
    return {"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
  }

  Condition evaluate_backends(GatewayRoute route) const {
    const std::string rejection = unsupported_in_http_route(route).rejection_message();
    if (!rejection.empty()) return {"ResolvedRefs", false, "InvalidKind", rejection};
    for (const auto rule : route.spec().rules()) {
      for (const auto backend : rule.backend_refs()) {
        Condition resolved =
            evaluate_backend(route, gatewayv1::BackendObjectReference(backend.json()));
        if (!resolved.status) return resolved;
      }
      for (const auto filter : rule.filters()) {
        if (filter.type() != "RequestMirror") continue;
        Condition resolved = evaluate_backend(route, filter.request_mirror().backend_ref());
        if (!resolved.status) return resolved;
      }
    }
    return {"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
  }

  const GatewayInputs& inputs_;
  const WebPorts& web_ports_;
  std::map<NamespacedName, std::vector<Listener>> listeners_;                     // by Gateway
  std::map<NamespacedName, std::vector<Ptr<gatewayv1::ReferenceGrant>>> grants_;  // by target
  // By the kind and namespace that refer, and the kind and name of the target.
  mutable std::map<std::tuple<std::string, std::string, std::string, NamespacedName>, bool>
      granted_;
  NamespaceBudget budget_;
  PatternBudget pattern_budget_;
  GatewayPlan plan_;
};

bool is_below(std::string_view host, std::string_view wildcard) {
  const std::string_view suffix = wildcard.substr(1);
  return host.size() > suffix.size() && host.ends_with(suffix);
}

}  // namespace

std::optional<std::string> common_host(const std::string& listener, const std::string& route) {
  if (listener.empty() || listener == route) return route;
  if (route.empty()) return listener;
  if (listener.starts_with("*.") && is_below(route, listener)) return route;
  if (route.starts_with("*.") && is_below(listener, route)) return listener;
  return std::nullopt;
}

Task<GatewayPlan> plan_gateways(GatewayInputs inputs, WebPorts web_ports) {
  Planner planner(inputs, web_ports);
  co_return co_await planner.run();
}

Task<GatewayResults> evaluate_gateways(GatewayInputs inputs) {
  Task<GatewayPlan> planning = plan_gateways(std::move(inputs), WebPorts());
  GatewayPlan plan = co_await std::move(planning);
  co_return std::move(plan.results);
}

}  // namespace skiff::ingress

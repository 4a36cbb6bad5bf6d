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

using api::ObjectPtr;

struct Listener {
  const api::Object* gateway = nullptr;
  const Value* spec = nullptr;
  std::uint16_t port = 0;  // on the node
  bool tls = false;
  std::optional<api::LabelSelector> namespaces;  // of allowedRoutes, if it is valid
  std::set<std::string> routes;                  // attached ones
  const api::Object* last_route = nullptr;       // that a parentRef has named
  bool allows_last_route = false, hosts_last_route = false;
  bool serves = false;
  bool refuses = false;  // its port is open, and its routes answer 403
  ListenerResult verdict;

  const std::string& host() const { return (*spec)["hostname"].as_string(); }
};

bool is_kind(const Value& ref, std::string_view group, std::string_view kind) {
  const Value& g = ref["group"];
  const Value& k = ref["kind"];
  return (g.is_null() || g.as_string() == group) && (k.is_null() || k.as_string() == kind);
}

Activity::View activity_of(const api::Object& object, std::string_view resource) {
  return {"rules", resource, object.ns(), object.name(), object.uid()};
}

// About the memory of an HTTPRoute's routes for one host on one listener, in bytes.
std::size_t size_per_host(const api::Object& route) {
  std::size_t bytes = 0;
  for (const Value& rule : route["spec"]["rules"].items()) {
    const std::size_t each =
        kRouteBytes + rule["filters"].footprint() + rule["backendRefs"].footprint() / 2;
    bytes +=
        rule["matches"].footprint() / 2 + std::max<std::size_t>(rule["matches"].size(), 1) * each;
  }
  return bytes;
}

// The proxy compiles a pattern once, however many listeners and hosts share it.
std::vector<std::string> patterns_of_route(const api::Object& object) {
  std::vector<std::string> out;
  const auto no_backend = [](const Value&) { return false; };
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
  Planner(const GatewayInputs& world, const WebPorts& web) : world_(world), web_(web) {}

  Task<GatewayPlan> run() {
    constexpr std::size_t kGrantsPerTurn = 256;
    for (std::size_t i = 0; i < world_.grants.size(); ++i) {
      index_grant(*world_.grants[i]);
      if ((i + 1) % kGrantsPerTurn == 0) co_await yield();
    }
    for (const ObjectPtr& gateway : world_.gateways) {
      if (gateway->deleting() || !is_ours(*gateway)) continue;
      isolate(activity_of(*gateway, "gateway.networking.k8s.io/v1/gateways"),
              [&] { add_gateway(*gateway); });
      co_await yield();
    }
    for (const ObjectPtr& route : world_.routes) {
      if (route->deleting()) continue;
      co_await add_route(route.get());
      co_await yield();
    }
    for (auto& [gateway, listeners] : listeners_) {
      for (Listener& l : listeners) {
        l.verdict.routes = l.routes.size();
        plan_.verdicts.gateways[gateway].listeners.push_back(std::move(l.verdict));
      }
    }
    co_return std::move(plan_);
  }

 private:
  bool is_ours(const api::Object& gateway) const {
    const std::string& name = gateway["spec"]["gatewayClassName"].as_string();
    return std::ranges::any_of(world_.classes, [&](const ObjectPtr& c) {
      return c->name() == name && (*c)["spec"]["controllerName"].as_string() == kGatewayController;
    });
  }

  void index_grant(const api::Object& grant) {
    for (const auto target : gatewayv1::ReferenceGrant(grant.root()).spec().to()) {
      auto& grants = grants_[{grant.ns(), target.name()}];
      if (grants.empty() || grants.back() != &grant) grants.push_back(&grant);
    }
  }

  // Whether a reference from one namespace into another is allowed there.
  bool granted(std::string_view group, std::string_view kind, const std::string& from,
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
    return known->second = std::ranges::any_of(grants->second, [&](const api::Object* grant) {
             return grants_reference(gatewayv1::ReferenceGrant(grant->root()),
                                     {group, kind, from, ""}, {to_group, to_kind, to.ns, to.name});
           });
  }

  void add_gateway(const api::Object& gateway) {
    bool any = false, all = true;
    for (const Value& spec : gateway["spec"]["listeners"].items()) {
      Listener& l = listeners_[gateway.key()].emplace_back();
      l.gateway = &gateway;
      l.spec = &spec;
      l.verdict.name = spec["name"].as_string();
      auto selector = api::LabelSelector::from(spec["allowedRoutes"]["namespaces"]["selector"]);
      if (selector) l.namespaces = std::move(*selector);
      evaluate_listener(l);
      any = any || l.serves;
      all = all && l.serves;
    }
    GatewayResult& verdict = plan_.verdicts.gateways[gateway.key()];
    verdict.conditions = {
        {"Accepted", any, all ? "Accepted" : "ListenersNotValid",
         all ? "The Gateway is accepted" : "Some listeners are invalid; see their conditions"},
        {"Programmed", any, any ? "Programmed" : "Invalid",
         any ? "Programmed in the ingress proxy on every node" : "No listener is valid"}};
  }

  void evaluate_listener(Listener& l) {
    const Value& spec = *l.spec;
    const std::string& protocol = spec["protocol"].as_string();
    const std::int64_t port = spec["port"].as_int();
    l.tls = protocol == "HTTPS";
    l.port = port == 80 ? web_.http : port == 443 ? web_.https : static_cast<std::uint16_t>(port);
    Condition accepted{"Accepted", true, "Accepted", "The listener is accepted"};
    if (protocol != "HTTP" && !l.tls) {
      accepted = {"Accepted", false, "UnsupportedProtocol", "Only HTTP and HTTPS are supported"};
    } else if (l.tls && spec["tls"]["mode"].as_string_or("Terminate") != "Terminate") {
      accepted = {"Accepted", false, "UnsupportedValue", "Only TLS mode Terminate is supported"};
    }
    const Condition refs = evaluate_references(l);
    const auto known = plan_.ports.find(l.port);
    const bool conflict = known != plan_.ports.end() && known->second != l.tls;
    if (conflict)
      accepted = {"Accepted", false, "PortUnavailable",
                  "The port is in use with a different protocol"};
    l.serves = accepted.good && refs.good;
    if (l.serves) plan_.ports.emplace(l.port, l.tls);
    const std::string rejection =
        unsupported_in_listener(l.gateway->root(), spec).rejection_message();
    if (l.serves && !rejection.empty()) {
      accepted = {"Accepted", false, "UnsupportedValue", rejection};
      refuse_listener(l);
    }
    l.verdict.conditions = {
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
    Route& rest = plan_.routes.emplace_back();
    rest.name = "gateway/" + l.gateway->key().to_string();
    rest.ports = {l.port};
    rest.host = l.host();
    rest.deep = rest.refused = true;
  }

  Condition evaluate_references(Listener& l) {
    const Value& kinds = (*l.spec)["allowedRoutes"]["kinds"];
    Condition out{"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
    const std::vector<std::string> supported = {"HTTPRoute", "GRPCRoute"};
    if (kinds.empty()) l.verdict.kinds = supported;
    for (const Value& kind : kinds.items()) {
      const std::string& name = kind["kind"].as_string();
      if (!is_kind(kind, kGatewayGroup, name) || std::ranges::count(supported, name) == 0) {
        out = {"ResolvedRefs", false, "InvalidRouteKinds",
               "Only HTTPRoute and GRPCRoute are supported"};
      } else if (std::ranges::count(l.verdict.kinds, name) == 0) {
        l.verdict.kinds.push_back(name);
      }
    }
    if (!l.tls) return out;
    for (const Value& ref : (*l.spec)["tls"]["certificateRefs"].items()) {
      const std::string& ns = ref["namespace"].as_string();
      const NamespacedName secret{ns.empty() ? l.gateway->ns() : ns, ref["name"].as_string()};
      if (!is_kind(ref, "", "Secret")) {
        return {"ResolvedRefs", false, "InvalidCertificateRef",
                "A certificateRef must refer to a Secret"};
      }
      if (!granted(kGatewayGroup, "Gateway", l.gateway->ns(), "", "Secret", secret)) {
        return {"ResolvedRefs", false, "RefNotPermitted",
                "No ReferenceGrant in " + secret.ns + " allows the Secret " + secret.name};
      }
      const std::string problem = world_.certificate_problem(secret);
      if (!problem.empty()) {
        return {"ResolvedRefs", false, "InvalidCertificateRef",
                "Secret " + secret.to_string() + ": " + problem};
      }
      CertificateUse use{secret, {}};
      if (!l.host().empty()) use.hosts = {l.host()};
      plan_.certificates.push_back({l.port, std::move(use)});
    }
    if ((*l.spec)["tls"]["certificateRefs"].empty()) {
      return {"ResolvedRefs", false, "InvalidCertificateRef", "HTTPS needs a certificateRef"};
    }
    return out;
  }

  bool allows_route(const Listener& l, const api::Object& route) const {
    const Value& from = (*l.spec)["allowedRoutes"]["namespaces"];
    const std::string_view which = from["from"].as_string_or("Same");
    if (std::ranges::count(l.verdict.kinds, route["kind"].as_string()) == 0) return false;
    if (which == "All") return true;
    if (which == "Same") return route.ns() == l.gateway->ns();
    return which == "Selector" && l.namespaces &&
           l.namespaces->matches(world_.namespace_labels(route.ns()));
  }

  // The listeners that a route is attached to, each once, with the hosts that it serves there.
  using Attachments = std::vector<std::pair<Listener*, std::vector<std::string>>>;

  struct AttachedRoute {
    Attachments attachments;
    std::vector<ParentResult> parents;
    std::vector<std::string> patterns;
    std::string excess;  // why the route is not served
  };

  Task<void> add_route(const api::Object* route) {
    const std::string resource = "gateway.networking.k8s.io/v1/" + lower(route->kind()) + "s";
    const Activity::View view = activity_of(*route, resource);
    AttachedRoute attached;
    if (!isolate(view, [&] { attached = attach_route(*route); })) co_return;
    for (std::string& pattern : attached.patterns) {
      const Activity activity(view.operation, view.ns, view.name, view.resource, view.uid);
      api::RegexVerdict verdict;
      if (pattern_budget_.has_left(route->ns())) {
        auto checking = api::check_regex_offloading(std::move(pattern), api::RegexUse::route);
        verdict = co_await std::move(checking);
      }
      if (pattern_budget_.spend(route->ns(), [&] { return verdict.cost; })) continue;
      attached.excess = "The regular expressions of the namespace's routes are too expensive";
      break;
    }
    isolate(view, [&] { serve_route(*route, std::move(attached)); });
  }

  AttachedRoute attach_route(const api::Object& route) {
    const Condition refs = evaluate_backends(route);
    AttachedRoute out;
    auto& [attachments, parents, patterns, excess] = out;
    for (const Value& parent : route["spec"]["parentRefs"].items()) {
      if (!is_kind(parent, kGatewayGroup, "Gateway")) continue;
      const std::string& ns = parent["namespace"].as_string();
      const NamespacedName key{ns.empty() ? route.ns() : ns, parent["name"].as_string()};
      if (!plan_.verdicts.gateways.contains(key)) continue;
      parents.push_back({parent, {attach(route, parent, listeners_[key], attachments), refs}});
    }
    std::size_t hosts = 0;
    for (const auto& attachment : attachments) hosts += attachment.second.size();
    if (hosts > 0 && !budget_.take(route.ns(), hosts * size_per_host(route))) {
      excess = "The namespace has too many combinations of listeners, hostnames and matches";
    } else if (hosts > 0) {
      patterns = patterns_of_route(route);
    }
    return out;
  }

  void serve_route(const api::Object& route, AttachedRoute attached) {
    auto& [attachments, parents, patterns, excess] = attached;
    if (!excess.empty()) attachments.clear();
    for (ParentResult& parent : parents) {
      if (excess.empty() || !parent.conditions.front().good) continue;
      parent.conditions.front() = {"Accepted", false, "UnsupportedValue", excess};
    }
    const auto usable = [&](const Value& b) { return backend_problem(route, b).good; };
    for (const auto& [l, names] : attachments) {
      l->routes.insert(route_name(route));
      if (!l->serves && !l->refuses) continue;
      for (Route& created : ingress::routes_of(route, names, l->port, usable)) {
        created.refused = created.refused || l->refuses;
        plan_.routes.push_back(std::move(created));
      }
    }
    if (!parents.empty()) plan_.verdicts.routes[route_name(route)] = std::move(parents);
  }

  Condition attach(const api::Object& route, const Value& parent, std::vector<Listener>& listeners,
                   Attachments& attachments) {
    bool named = false, allowed = false, hosted = false;
    for (Listener& l : listeners) {
      const Value& section = parent["sectionName"];
      const Value& port = parent["port"];
      if ((!section.is_null() && section.as_string() != l.verdict.name) ||
          (!port.is_null() && port.as_int() != (*l.spec)["port"].as_int())) {
        continue;
      }
      named = true;
      if (std::exchange(l.last_route, &route) != &route) {
        l.allows_last_route = allows_route(l, route);
        std::vector<std::string> hosts;
        if (l.allows_last_route) hosts = hosts_of(l, route);
        l.hosts_last_route = !hosts.empty();
        if (l.hosts_last_route) attachments.emplace_back(&l, std::move(hosts));
      }
      allowed = allowed || l.allows_last_route;
      hosted = hosted || l.hosts_last_route;
    }
    if (hosted) return {"Accepted", true, "Accepted", "The route is accepted"};
    if (!named) return {"Accepted", false, "NoMatchingParent", "The Gateway has no such listener"};
    if (!allowed) {
      return {"Accepted", false, "NotAllowedByListeners", "No listener allows this route"};
    }
    return {"Accepted", false, "NoMatchingListenerHostname",
            "No listener matches the route's hostnames"};
  }

  static std::vector<std::string> hosts_of(const Listener& l, const api::Object& route) {
    const Value& own = route["spec"]["hostnames"];
    if (own.empty()) return {l.host()};
    std::vector<std::string> hosts;
    for (const Value& host : own.items()) {
      if (auto common = common_host(l.host(), host.as_string()))
        hosts.push_back(std::move(*common));
    }
    return hosts;
  }

  Condition backend_problem(const api::Object& route, const Value& backend) const {
    const std::string& ns = backend["namespace"].as_string();
    const NamespacedName service{ns.empty() ? route.ns() : ns, backend["name"].as_string()};
    if (!is_kind(backend, "", "Service")) {
      return {"ResolvedRefs", false, "InvalidKind", "A backendRef must refer to a Service"};
    }
    if (!granted(kGatewayGroup, route["kind"].as_string(), route.ns(), "", "Service", service)) {
      return {"ResolvedRefs", false, "RefNotPermitted",
              "No ReferenceGrant in " + service.ns + " allows the Service " + service.name};
    }
    if (!world_.has_service(service)) {
      return {
          "ResolvedRefs", false, "BackendNotFound",
          "The Service " + service.to_string() + " does not exist or has the type ExternalName"};
    }
    return {"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
  }

  Condition evaluate_backends(const api::Object& route) const {
    const std::string rejection = unsupported_in_http_route(route.root()).rejection_message();
    if (!rejection.empty()) return {"ResolvedRefs", false, "InvalidKind", rejection};
    for (const Value& rule : route["spec"]["rules"].items()) {
      for (const Value& backend : rule["backendRefs"].items()) {
        Condition verdict = backend_problem(route, backend);
        if (!verdict.good) return verdict;
      }
      for (const Value& filter : rule["filters"].items()) {
        if (filter["type"].as_string() != "RequestMirror") continue;
        Condition verdict = backend_problem(route, filter["requestMirror"]["backendRef"]);
        if (!verdict.good) return verdict;
      }
    }
    return {"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
  }

  const GatewayInputs& world_;
  const WebPorts& web_;
  std::map<NamespacedName, std::vector<Listener>> listeners_;         // by Gateway
  std::map<NamespacedName, std::vector<const api::Object*>> grants_;  // by target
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

Task<GatewayPlan> plan_gateways(GatewayInputs world, WebPorts web) {
  Planner planner(world, web);
  co_return co_await planner.run();
}

Task<GatewayResults> evaluate_gateways(GatewayInputs world) {
  Task<GatewayPlan> planning = plan_gateways(std::move(world), WebPorts());
  GatewayPlan plan = co_await std::move(planning);
  co_return std::move(plan.verdicts);
}

}  // namespace skiff::ingress

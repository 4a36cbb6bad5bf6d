#include "config/gateway_plan.hpp"

#include <algorithm>
#include <ranges>

#include "config/gateway_ports.hpp"
#include "config/namespace_budget.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

Activity::View activity_of(api::ObjectView object, std::string_view resource) {
  return {"rules", resource, object.ns(), object.name(), object.uid()};
}

// About the memory of the proxy's routes for one host on one listener, in bytes.
std::size_t size_per_host(GatewayRoute route) {
  std::size_t bytes = 0;
  for (const auto rule : route.spec().rules()) {
    const std::size_t bytes_per_match = kRouteBytes + rule.filters().json().footprint() +
                                        rule.backend_refs().json().footprint() / 2;
    bytes += rule.matches().json().footprint() / 2 +
             std::max<std::size_t>(rule.matches().size(), 1) * bytes_per_match;
  }
  return std::max(bytes, kRouteBytes);  // a route may have no rules
}

// About the memory of the listeners of a Gateway or ListenerSet, with their conditions.
std::size_t size_of_listeners(ListenerOwner owner) {
  constexpr std::size_t kListenerBytes = 2048;
  std::size_t bytes = 0;
  for (const auto listener : owner.spec().listeners()) {
    bytes += kListenerBytes + listener.tls().certificate_refs().size() * kRouteBytes;
  }
  return bytes;
}

constexpr const char* kTooManyListeners = "The namespace has too many listeners";
constexpr const char* kTooManyListenerSets =
    "The namespace has too many ListenerSets; newer ones may have no status";
constexpr const char* kTooManyRoutes =
    "The namespace has too many routes; newer ones may have no status";
constexpr const char* kTooManyCombinations =
    "The namespace has too many combinations of listeners, hostnames and matches";
constexpr const char* kTooExpensivePatterns =
    "The regular expressions of the namespace's routes are too expensive";

struct MatchPatterns {
  std::size_t rule = 0, match = 0;  // indexes
  std::vector<std::string> patterns;
};

// One entry for each match: the proxy compiles a pattern once, however many listeners and hosts
// share it.
std::vector<MatchPatterns> patterns_of_route(GatewayRoute object) {
  std::vector<MatchPatterns> out;
  const auto no_backend = [](gatewayv1::BackendObjectReference) { return BackendTarget(); };
  std::size_t rule = 0, match = 0;
  for (Route& route : routes_of(object, {""}, no_backend)) {
    std::vector<std::string>& patterns = out.emplace_back(MatchPatterns{rule, match, {}}).patterns;
    if (route.pattern) patterns.push_back(std::move(route.path));
    for (Fields* fields : {&route.header_patterns, &route.query_patterns}) {
      for (auto& field : *fields) patterns.push_back(std::move(field.second));
    }
    if (++match < object.spec().rules()[rule].matches().size()) continue;
    ++rule;
    match = 0;
  }
  return out;
}

std::vector<gatewayv1::BackendObjectReference> backends_of_route(GatewayRoute route) {
  std::vector<gatewayv1::BackendObjectReference> out;
  for (const auto rule : route.spec().rules()) {
    for (const auto backend : rule.backend_refs()) out.emplace_back(backend.json());
    for (const auto filter : rule.filters()) {
      if (filter.type() == "RequestMirror") out.push_back(filter.request_mirror().backend_ref());
    }
  }
  return out;
}

std::vector<std::string_view> hosts_on_listener(const PlannedListener& l, GatewayRoute route) {
  const std::string_view listener = l.host();
  const auto own = route.spec().hostnames();
  if (own.empty()) return {listener};
  std::vector<std::string_view> hosts;
  for (const auto& host : own) {
    if (const auto common = common_host(listener, host)) hosts.push_back(*common);
  }
  return hosts;
}

std::vector<std::uint16_t> ports_of_listener(const PlannedListener& l) {
  std::vector<std::uint16_t> ports{l.shared_port, l.own_port};
  std::erase(ports, 0);
  if (!l.is_open()) ports.clear();
  return ports;
}

void bind_to_listener(Route& route, const PlannedListener& l) {
  route.ports = ports_of_listener(l);
  route.listener = l.host();
  route.listener_port = l.port();
  route.refused = route.refused || l.state == PlannedListener::State::refusing;
}

GatewayResult rejected_listener_set(const char* reason, const char* message) {
  return {{{"Accepted", false, reason, message}, {"Programmed", false, reason, message}}};
}

class Planner {
 public:
  Planner(const GatewayInputs& inputs, const WebPorts& web_ports)
      : inputs_(inputs),
        web_ports_(web_ports),
        references_(inputs),
        ports_(web_ports, inputs.allocates_ports) {}

  Task<GatewayPlan> run() {
    YieldCounter grants(256);
    for (const auto& grant : inputs_.grants) {
      references_.add(grant);
      if (grants.add()) co_await yield();
    }
    for (const auto& policy : inputs_.backend_policies) {
      references_.add(policy);
      co_await yield();
    }
    co_await add_listeners();
    for (const auto& route : inputs_.routes) {
      if (route->deleting()) continue;
      co_await add_route(*route);
      co_await yield();
    }
    refuse_beside_dropped_routes();
    collect_claims(inputs_.gateways);
    collect_claims(inputs_.listener_sets);
    collect_claims(inputs_.routes);
    summarize();
    co_return std::move(plan_);
  }

 private:
  using Listeners = std::vector<PlannedListener*>;

  Task<void> add_listeners() {
    for (const auto& gateway : inputs_.gateways) {
      isolate(activity_of(*gateway, "gateway.networking.k8s.io/v1/gateways"),
              [&] { add_gateway(*gateway); });
      co_await yield();
    }
    for (const auto& set : inputs_.listener_sets) {
      isolate(activity_of(*set, "gateway.networking.k8s.io/v1/listenersets"),
              [&] { add_listener_set(*set); });
      co_await yield();
    }
    for (PlannedGateway& gateway : gateways_) {
      ports_.keep_recorded(gateway);
      co_await yield();
    }
    for (PlannedGateway& gateway : gateways_) {
      ports_.request(gateway);
      co_await yield();
    }
    for (PlannedGateway& gateway : gateways_) {
      ports_.assign(gateway);
      for (const PlannedListener& l : gateway.listeners) open_listener(l);
      co_await yield();
    }
  }

  void add_gateway(gatewayv1::Gateway gateway) {
    const auto builtin = std::ranges::find_if(inputs_.classes, [&](const auto& c) {
      return c->name() == gateway.spec().gateway_class_name() &&
             c->spec().controller_name() == kGatewayController;
    });
    if (gateway.deleting() || builtin == inputs_.classes.end()) return;
    PlannedGateway& planned = gateways_.emplace_back(gateway, **builtin, references_);
    gateways_by_key_[gateway.key()] = &planned;
    Listeners& listeners = gateway_listeners_[gateway.key()];
    if (listener_budget_.take(gateway.ns(), size_of_listeners(gateway))) {
      listeners = planned.add_listeners(gateway, references_);
    } else {
      planned.rejection = Condition{"Accepted", false, "ListenersNotValid", kTooManyListeners};
      record_over_budget(gateway, kTooManyListeners);
    }
  }

  void add_listener_set(gatewayv1::ListenerSet set) {
    const auto ref = set.spec().parent_ref();
    const auto parent = gateways_by_key_.find(target_of(ref, set.ns()));
    auto& rejected = plan_.results.listener_sets;
    if (set.deleting() || !is_kind(ref, kGatewayGroup, "Gateway") ||
        parent == gateways_by_key_.end()) {
      if (port_records(set.status()).empty()) return;  // it may belong to another controller
      rejected[set.key()] = rejected_listener_set("ParentNotAccepted", "The Gateway is gone");
      return;
    }
    if (!result_budget_.take(set.ns(), kRouteBytes)) {
      record_over_budget(set, kTooManyListenerSets);
      if (sets_without_results_.insert(set.ns()).second)
        rejected[set.key()] = rejected_listener_set("ListenersNotValid", kTooManyListenerSets);
      return;
    }
    PlannedGateway& gateway = *parent->second;
    Listeners& listeners = listener_set_listeners_[set.key()];
    if (!gateway.listener_set_namespaces.allows(set.ns(), inputs_)) {
      rejected[set.key()] = rejected_listener_set(
          "NotAllowed", "The Gateway's allowedListeners do not include this namespace");
    } else if (gateway.rejection) {
      rejected[set.key()] =
          rejected_listener_set("ParentNotAccepted", "The Gateway is not served; see its status");
    } else if (!listener_budget_.take(set.ns(), size_of_listeners(ListenerOwner(set.json())))) {
      rejected[set.key()] = rejected_listener_set("ListenersNotValid", kTooManyListeners);
      record_over_budget(set, kTooManyListeners);
    } else {
      listeners = gateway.add_listeners(ListenerOwner(set.json()), references_);
    }
  }

  const char* record_over_budget(api::ObjectView object, const char* cause) {
    if (inputs_.allocates_ports) plan_.results.over_budget.emplace_back(object, cause);
    return cause;
  }

  bool has_host_owners(const PlannedListener& l) const {
    return l.shared_port == web_ports_.http || l.shared_port == web_ports_.https;
  }

  // Claims all of the route's hostnames that its listeners serve, or else none.
  bool claim_hosts(GatewayRoute route, const Listeners& attachments) {
    std::map<std::string_view, std::vector<std::string_view>> listeners;  // by Gateway namespace
    for (const PlannedListener* l : attachments) {
      if (has_host_owners(*l)) listeners[l->gateway->object.ns()].push_back(l->host());
    }
    std::vector<std::pair<std::string_view, std::string_view>> claims;  // Gateway namespace, host
    for (const auto& [gateway_ns, patterns] : listeners) {
      for (const std::string_view host : route.spec().hostnames()) {
        const auto covers = [&](std::string_view l) { return common_host(l, host) == host; };
        if (std::ranges::any_of(patterns, covers)) claims.emplace_back(gateway_ns, host);
      }
    }
    if (!host_budget_.take(route.ns(), size_of_hosts(std::views::values(claims)))) return false;
    for (const auto& [gateway_ns, host] : claims) {
      claimed_[&route.json()][std::string(gateway_ns)].emplace(host);
    }
    return true;
  }

  template <class T>
  void collect_claims(const std::vector<Ptr<T>>& objects) {
    for (const Ptr<T>& object : objects) {
      const auto claimed = claimed_.find(&object->json());
      if (claimed == claimed_.end()) continue;
      for (auto& [gateway_ns, hosts] : claimed->second) {
        plan_.claims.push_back({object.object(), {object->ns(), gateway_ns}, std::move(hosts)});
      }
    }
  }

  // The namespace's other routes would serve the requests that `route` restricts.
  void record_dropped(GatewayRoute route) {
    if (!unsupported_in_route(route).refuses()) return;
    std::set<std::string>& hosts = dropped_hosts_[route.ns()];
    const auto own = route.spec().hostnames();
    if (own.empty() || !host_budget_.take(route.ns(), size_of_hosts(own))) {
      hosts.insert("");
      return;
    }
    for (const auto& host : own) hosts.insert(host.starts_with('*') ? "" : host);
  }

  void refuse_beside_dropped_routes() {
    for (Route& route : plan_.routes) {
      const auto dropped = dropped_hosts_.find(route.ns());
      if (dropped == dropped_hosts_.end() || route.is_tls_route) continue;
      route.refused |= route.host.empty() || route.host.starts_with('*') ||
                       dropped->second.contains("") || dropped->second.contains(route.host);
    }
  }

  void open_listener(const PlannedListener& l) {
    if (has_host_owners(l)) claimed_[&l.owner.json()][l.gateway->object.ns()].insert(l.host());
    for (const std::uint16_t port : ports_of_listener(l)) {
      plan_.ports.emplace(port, l.tls);
      plan_.listeners.emplace_back(l.settings).port = port;
      for (const NamespacedName& secret : l.certificates) {
        plan_.certificates.push_back({port, {secret, {l.host()}, l.settings.claimant}});
      }
    }
    if (l.is_open() && !l.client_ca_bundles.empty()) {
      plan_.tls[l.settings.client_ca] = {l.gateway->object.ns(), l.client_ca_bundles};
    }
    // Its requests must not reach an Ingress instead.
    if (l.state != PlannedListener::State::refusing || l.host().empty()) return;
    Route& catch_all = plan_.routes.emplace_back();
    catch_all.name = "gateway/" + l.owner.key().to_string();
    catch_all.host = l.host();
    catch_all.multi_label_wildcard = true;
    bind_to_listener(catch_all, l);
  }

  void summarize() {
    for (const auto& [key, listeners] : listener_set_listeners_) {
      if (listeners.empty()) continue;
      const GatewayResult& result = plan_.results.listener_sets[key] =
          summarize_listener_set(listeners);
      PlannedGateway* parent = gateways_by_key_.at(listeners.front()->gateway->object.key());
      if (result.conditions.front().status) ++parent->result.listener_sets;
    }
    for (const auto& [key, listeners] : gateway_listeners_) {
      PlannedGateway& gateway = *gateways_by_key_.at(key);
      summarize_gateway(gateway, listeners);
      plan_.results.gateways[key] = std::move(gateway.result);
    }
    plan_.results.backend_policies = references_.policy_results();
  }

  struct AttachedRoute {
    Listeners attachments;  // each once
    std::size_t hosts = 0;  // that it serves on all of them together
    std::vector<ParentResult> parents;
    std::vector<MatchPatterns> matches;
    bool fits = true;       // into `result_budget_`
    std::string rejection;  // why the route is not served
    std::string omission;   // what has no effect in a route that is served
  };

  Task<void> add_route(GatewayRoute route) {
    const std::string resource = "gateway.networking.k8s.io/v1/" + lower(route.kind()) + "s";
    const Activity::View view = activity_of(route, resource);
    AttachedRoute attached;
    attached.fits = result_budget_.take(route.ns(), size_of_results(route));
    if (!isolate(view, [&] { attach_route(route, attached); })) co_return record_dropped(route);
    std::vector<std::string> invalid;
    for (MatchPatterns& match : attached.matches) {
      bool valid = true;
      for (std::string& pattern : match.patterns) {
        if (!attached.rejection.empty()) break;
        const Activity activity(view.operation, view.ns, view.name, view.resource, view.uid);
        api::RegexVerdict verdict;
        if (pattern_budget_.has_left(route.ns())) {
          verdict = co_await api::check_regex_offloading(std::move(pattern), api::RegexUse::route);
        }
        valid = valid && verdict.valid;
        if (pattern_budget_.spend(route.ns(), [&] { return verdict.cost; })) continue;
        attached.rejection = record_over_budget(route, kTooExpensivePatterns);
      }
      if (valid) continue;
      invalid.push_back(fmt::format("spec.rules[{}].matches[{}]", match.rule, match.match));
    }
    report_invalid_matches(invalid, attached);
    const bool is_whole = invalid.empty() && attached.rejection.empty();
    const bool served = isolate(view, [&] { serve_route(route, std::move(attached)); });
    if (!served || !is_whole) record_dropped(route);
  }

  // PartiallyInvalid is only for a route that still serves something.
  static void report_invalid_matches(const std::vector<std::string>& fields, AttachedRoute& route) {
    if (fields.empty() || !route.rejection.empty()) return;
    const std::string cause =
        "A regular expression is not valid RE2 or is too large in " + join(fields, ", ");
    if (fields.size() == route.matches.size()) {
      route.rejection = cause;
    } else {
      route.omission =
          "Dropped Rule: " + cause + (route.omission.empty() ? "" : "; ") + route.omission;
    }
  }

  // Null if the parent is not skiff's.
  const Listeners* listeners_of(gatewayv1::ParentReference parent, const std::string& ns) const {
    const bool is_gateway = is_kind(parent, kGatewayGroup, "Gateway");
    if (!is_gateway && !is_kind(parent, kGatewayGroup, "ListenerSet")) return nullptr;
    const auto& parents = is_gateway ? gateway_listeners_ : listener_set_listeners_;
    const auto found = parents.find(target_of(parent, ns));
    return found == parents.end() ? nullptr : &found->second;
  }

  // About the memory of the route's ParentResults.
  std::size_t size_of_results(GatewayRoute route) const {
    std::size_t bytes = 0;
    for (const auto parent : route.spec().parent_refs()) {
      if (listeners_of(parent, route.ns()) != nullptr) bytes += kRouteBytes;
    }
    return bytes;
  }

  void attach_route(GatewayRoute route, AttachedRoute& out) {
    for (const auto parent : route.spec().parent_refs()) {
      const Listeners* listeners = listeners_of(parent, route.ns());
      if (listeners == nullptr) continue;
      out.parents.push_back({Document(parent), {attach(route, parent, *listeners, out)}});
    }
    if (out.parents.empty()) return;
    const Condition refs = evaluate_backends(route, out.attachments);
    for (ParentResult& parent : out.parents) parent.conditions.push_back(refs);
    out.omission = unsupported_in_route(route).ignored_message();
    if (out.hosts == 0 || !out.rejection.empty()) return;
    const bool has_hosts = claim_hosts(route, out.attachments);
    if (!out.fits) {
      out.rejection = record_over_budget(route, kTooManyRoutes);
    } else if (!has_hosts || !budget_.take(route.ns(), out.hosts * size_per_host(route))) {
      out.rejection = record_over_budget(route, kTooManyCombinations);
    } else {
      out.matches = patterns_of_route(route);
    }
  }

  void serve_route(GatewayRoute route, AttachedRoute attached) {
    if (!attached.rejection.empty()) attached.attachments.clear();
    for (ParentResult& parent : attached.parents) {
      if (!parent.conditions.front().status) continue;
      if (!attached.rejection.empty()) {
        parent.conditions.front() = {"Accepted", false, "UnsupportedValue", attached.rejection};
      } else if (!attached.omission.empty()) {
        parent.conditions.push_back(
            {"PartiallyInvalid", true, "UnsupportedValue", attached.omission});
      }
    }
    for (PlannedListener* attachment : attached.attachments) {
      PlannedListener& l = *attachment;
      ++l.result.routes;
      if (ports_of_listener(l).empty()) continue;
      const auto resolve = [&](gatewayv1::BackendObjectReference backend) {
        return resolve_backend(route, l, backend);
      };
      std::vector<Route> routes = ingress::routes_of(route, hosts_on_listener(l, route), resolve);
      if (inputs_.allocates_ports) continue;  // the controller needs only the policies' results
      for (Route& created : routes) {
        bind_to_listener(created, l);
        plan_.routes.push_back(std::move(created));
      }
    }
    if (attached.parents.empty()) return;
    if (!attached.fits && !routes_without_results_.insert(route.ns()).second) return;
    plan_.results.routes[route_name(route)] = std::move(attached.parents);
  }

  Condition attach(GatewayRoute route, gatewayv1::ParentReference parent,
                   const Listeners& listeners, AttachedRoute& out) {
    bool named = false, allowed = false, host_matches = false;
    for (PlannedListener* l : listeners) {
      if ((parent.has_section_name() && parent.section_name() != l->spec.name()) ||
          (parent.has_port() && parent.port() != l->spec.port())) {
        continue;
      }
      named = true;
      if (std::exchange(l->last_route, &route.json()) != &route.json()) {
        l->allows_last_route = l->state != PlannedListener::State::rejected &&
                               std::ranges::count(l->result.kinds, route.kind()) > 0 &&
                               l->route_namespaces.allows(route.ns(), inputs_);
        l->matches_last_route_host = l->allows_last_route && attach_hosts(route, *l, out);
      }
      allowed = allowed || l->allows_last_route;
      host_matches = host_matches || l->matches_last_route_host;
    }
    if (host_matches) return {"Accepted", true, "Accepted", "The route is accepted"};
    if (!named) return {"Accepted", false, "NoMatchingParent", "The parent has no such listener"};
    if (!allowed) {
      return {"Accepted", false, "NotAllowedByListeners", "No valid listener allows this route"};
    }
    return {"Accepted", false, "NoMatchingListenerHostname",
            "No listener matches the route's hostnames"};
  }

  // Returns false if the listener is known to serve none of the route's hosts.
  bool attach_hosts(GatewayRoute route, PlannedListener& l, AttachedRoute& out) {
    // Hostnames that match nothing take no memory, but every plan compares them again.
    constexpr std::size_t kComparisonsPerByte = 8;
    if (!host_budget_.take(route.ns(), route.spec().hostnames().size() / kComparisonsPerByte)) {
      if (out.rejection.empty()) out.rejection = record_over_budget(route, kTooManyCombinations);
      return true;
    }
    const std::size_t hosts = hosts_on_listener(l, route).size();
    if (hosts > 0) out.attachments.push_back(&l);
    out.hosts += hosts;
    return hosts > 0;
  }

  // A backend with a policy that cannot be applied is not used at all.
  BackendTarget resolve_backend(GatewayRoute route, const PlannedListener& l,
                                gatewayv1::BackendObjectReference backend) {
    if (!references_.check_backend({route.kind(), route.ns()}, backend).status) return {};
    const NamespacedName service = target_of(backend, route.ns());
    BackendTarget out{PoolSource{service, fmt::to_string(backend.port())}.name(), ""};
    if (l.settings.mode == GatewayListener::Mode::pass_through) return out;
    const gatewayv1::Gateway gateway = l.gateway->object;
    const auto* policy = references_.use_backend(gateway.key(), service, backend.port());
    if (policy == nullptr) return out;
    if (policy->ca_bundles.empty() || !l.gateway->refs.status ||
        l.settings.mode == GatewayListener::Mode::terminate) {
      return {};
    }
    TlsSource source{service.ns, policy->ca_bundles,
                     policy->object->spec().validation().hostname()};
    out.tls = "backendtlspolicy/" + policy->object->key().to_string();
    if (const auto ref = gateway.spec().tls().backend().client_certificate_ref(); ref.is_set()) {
      source.client_certificate = target_of(ref, gateway.ns());
      out.tls += " secret/" + source.client_certificate->to_string();
    }
    plan_.tls.emplace(out.tls, std::move(source));
    return out;
  }

  Condition evaluate_backends(GatewayRoute route, const Listeners& attachments) const {
    const std::string rejection = unsupported_in_route(route).rejection_message();
    if (!rejection.empty()) return {"ResolvedRefs", false, "InvalidKind", rejection};
    const bool is_terminated = std::ranges::any_of(attachments, [](const PlannedListener* l) {
      return l->settings.mode == GatewayListener::Mode::terminate;
    });
    for (const auto backend : backends_of_route(route)) {
      Condition resolved = references_.check_backend({route.kind(), route.ns()}, backend);
      if (!resolved.status) return resolved;
      if (is_terminated && references_.policy_of(target_of(backend, route.ns()), backend.port())) {
        return {"ResolvedRefs", false, "UnsupportedProtocol",
                "A terminated TLSRoute cannot use a Service that has a BackendTLSPolicy"};
      }
    }
    return resolved_refs();
  }

  const GatewayInputs& inputs_;
  WebPorts web_ports_;
  GatewayReferences references_;
  PortAssigner ports_;
  std::deque<PlannedGateway> gateways_;  // oldest first
  std::map<NamespacedName, PlannedGateway*> gateways_by_key_;
  std::map<NamespacedName, Listeners> gateway_listeners_,
      listener_set_listeners_;  // by their owner
  // Separate, so that a new listener displaces no route, and a route keeps its hosts when its
  // matches do not fit.
  NamespaceBudget listener_budget_, host_budget_, result_budget_, budget_;
  // Namespaces. Of the routes and ListenerSets that do not fit, only the first has a result.
  std::set<std::string> routes_without_results_, sets_without_results_;
  PatternBudget pattern_budget_;
  using HostsByNamespace = std::map<std::string, std::set<std::string>, std::less<>>;
  std::map<const Value*, HostsByNamespace> claimed_;  // by object, then by the Gateway's namespace
  HostsByNamespace dropped_hosts_;                    // "" stands for all
  GatewayPlan plan_;
};

bool is_below(std::string_view host, std::string_view wildcard) {
  const std::string_view suffix = wildcard.substr(1);
  return host.size() > suffix.size() && host.ends_with(suffix);
}

}  // namespace

std::optional<std::string_view> common_host(std::string_view listener, std::string_view route) {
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

}  // namespace skiff::ingress

// Translates Ingresses into routes, including the annotations that can be expressed as route
// fields. The proxy applies the others (policy/).
#include <algorithm>

#include "config/namespace_budget.hpp"
#include "config/plan.hpp"
#include "nginx/annotations.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

constexpr const char* kTraefikEntryPoints = "traefik.ingress.kubernetes.io/router.entrypoints";
constexpr const char* kTraefikTls = "traefik.ingress.kubernetes.io/router.tls";
constexpr std::uint32_t kNginxReadTimeoutSeconds = 60;
constexpr int kPermanentRedirect = 308;

struct ParsedIngress {
  explicit ParsedIngress(Ptr<networkingv1::Ingress> ingress)
      : object(std::move(ingress)),
        name("ingress/" + object->key().to_string()),
        spec(object->spec()),
        nginx(nginx::parse_annotations(*object)),
        unsupported(unsupported_in_ingress(*object)) {}

  Ptr<networkingv1::Ingress> object;
  std::string name;
  networkingv1::IngressSpec spec;
  nginx::Annotations nginx;
  UnsupportedSettings unsupported;
  std::vector<networkingv1::IngressRule> rules;  // those whose host it may serve
};

// "" for a resource backend, which is not supported.
std::string pool_of(networkingv1::IngressBackend backend, const std::string& ns) {
  const auto service = backend.service();
  if (!service.is_set()) return "";
  const auto port = service.port();
  return PoolSource{{ns, service.name()},
                    port.number() > 0 ? fmt::to_string(port.number()) : port.name()}
      .name();
}

// Traefik's entry points on k3s are "web" for HTTP and "websecure" for HTTPS.
std::vector<std::uint16_t> served_ports(api::MapView<std::string> annotations,
                                        const WebPorts& ports) {
  const auto& entry_points = annotations[kTraefikEntryPoints];
  if (entry_points == "websecure" || annotations[kTraefikTls] == "true") {
    return {ports.https};
  }
  if (entry_points == "web") return {ports.http};
  return {ports.http, ports.https};
}

bool is_host_wide(const std::string& annotation) {
  const std::string name = lower(annotation.substr(annotation.find('/') + 1));
  return name.starts_with("auth-tls-") || name.starts_with("server-snippet") ||
         name == "ssl-passthrough" || name == "router.tls.options";
}

bool refuses_whole_host(const ParsedIngress& ingress) {
  return ingress.unsupported.refuses() &&
         (ingress.nginx.client_auth ||
          std::ranges::any_of(ingress.unsupported.restricting, is_host_wide) ||
          std::ranges::any_of(ingress.unsupported.invalid,
                              [](const auto& entry) { return is_host_wide(entry.first); }));
}

// An invalid pattern, which only a refused route has, is cut to its literal start.
void make_pattern(Route& route) {
  if (!nginx::is_valid_pattern(route.path)) {
    route.path.resize(std::min(route.path.find_first_of("\\()[]{}*+?|^$"), route.path.size()));
  }
  route.pattern = true;
  route.path = std::string(kPatternStart) + route.path + std::string(kPatternEnd);
}

// A CA must reach these over HTTP and without a client certificate (RFC 8555 section 8.3).
bool is_acme_challenge(std::string_view path) {
  return path.starts_with("/.well-known/acme-challenge/");
}

// "/oauth2/start?rd=x" to "/oauth2"; "" if the path starts with no literal segment.
std::string first_segment(std::string_view path) {
  path = path.substr(0, path.find_first_of("/?$()", 1));
  constexpr std::size_t kMaxBytes = 64;  // each route has a copy
  return path.size() > 1 && path.size() <= kMaxBytes && path[0] == '/' ? std::string(path) : "";
}

// Where `auth` expects its service on `host` itself; "" if it does not.
std::string sign_in_path_of(const nginx::ExternalAuth& auth, const std::string& host) {
  if (auth.host.empty() || auth.host == host) return first_segment(auth.target);
  std::string_view url = auth.sign_in;
  if (const std::size_t start = url.find("://"); !url.starts_with('/') && start != url.npos) {
    url.remove_prefix(start + 3);
    const std::string_view name = url.substr(0, url.find_first_of(":/"));
    if (name != host && name != "$host" && name != "$http_host") return "";
    url.remove_prefix(std::min(url.find('/'), url.size()));
  }
  return first_segment(url);
}

// About the memory of an Ingress's routes and certificate references, in bytes.
std::size_t expanded_size(const ParsedIngress& ingress) {
  const nginx::Annotations& nginx = ingress.nginx;
  const std::size_t rules = ingress.spec.rules().size();
  std::size_t routes = ingress.spec.default_backend().is_set() ? rules + 1 : 0;
  std::size_t path_bytes = 0;
  for (const auto rule : ingress.spec.rules()) {
    routes += rule.http().paths().size();
    for (const auto path : rule.http().paths()) path_bytes += path.path().size();
  }
  if (nginx.in_use) routes = 4 * routes + 2 * rules;                    // redirects and patterns
  if (nginx.in_use || ingress.unsupported.refuses()) path_bytes *= 16;  // compiled
  const std::size_t copied = nginx.rewrite_target.size() + nginx.app_root.size() +
                             nginx.backend.host.size() + nginx.backend.forwarded_prefix.size() +
                             (nginx.redirect ? nginx.redirect->url.size() : 0) +
                             (nginx.external_auth ? nginx.external_auth->host.size() : 0);
  std::size_t tls_bytes = 0;
  for (const auto tls : ingress.spec.tls()) tls_bytes += kRouteBytes + size_of_hosts(tls.hosts());
  return routes * (kRouteBytes + copied) + path_bytes + tls_bytes;
}

// The texts that planning may compile: paths and some annotations.
std::vector<std::string_view> patterns_of(networkingv1::Ingress ingress) {
  std::vector<std::string_view> out;
  for (const auto rule : ingress.spec().rules()) {
    for (const auto path : rule.http().paths()) out.push_back(path.path());
  }
  for (const auto& [name, value] : ingress.annotations()) {
    if (name.ends_with("-pattern") || name.ends_with("-match-cn")) out.push_back(value);
  }
  return out;
}

constexpr std::string_view kIngressResource = "networking.k8s.io/v1/ingresses";

bool isolate_ingress(networkingv1::Ingress ingress, const std::function<void()>& work) {
  return isolate({"rules", kIngressResource, ingress.ns(), ingress.name(), ingress.uid()}, work);
}

// Caches the verdicts of the patterns that the planner will check, without holding the event loop.
Task<void> check_patterns(const std::vector<Ptr<networkingv1::Ingress>>* ingresses) {
  PatternBudget budget;
  YieldCounter bytes(100'000);
  for (const Ptr<networkingv1::Ingress>& ingress : *ingresses) {
    if (bytes.add(ingress.object()->json().size())) co_await yield();
    std::vector<std::string_view> patterns = patterns_of(*ingress);
    std::erase_if(patterns, nginx::is_plain_path);
    if (patterns.empty() || !isolate_ingress(*ingress, [] {})) continue;
    const Activity activity("rules", ingress->ns(), ingress->name(), kIngressResource,
                            ingress->uid());
    for (const std::string_view pattern : patterns) {
      if (!budget.has_left(ingress->ns())) break;
      const std::size_t cost = co_await nginx::pattern_cost_offloading(std::string(pattern));
      budget.spend(ingress->ns(), [cost] { return cost; });
    }
  }
}

using ObjectSet = std::set<api::ObjectPtr>;

// Adds the claims that fit, and returns the other Ingresses. Hosts have a budget of their own, so
// that an Ingress keeps them when its routes do not fit. Only its own namespace can use that up.
Task<ObjectSet> add_claims(const std::vector<Ptr<networkingv1::Ingress>>* ingresses,
                           std::vector<HostClaim>* claims) {
  NamespaceBudget budget;
  ObjectSet without_claim;
  YieldCounter work(2000);
  for (const Ptr<networkingv1::Ingress>& ingress : *ingresses) {
    std::set<std::string> hosts = claimed_hosts(*ingress);
    const std::size_t count = hosts.size();
    if (budget.take(ingress->ns(), size_of_hosts(hosts))) {
      claims->push_back({ingress.object(), {ingress->ns(), ""}, std::move(hosts)});
    } else {
      without_claim.insert(ingress.object());
    }
    if (work.add(count)) co_await yield();
  }
  co_return without_claim;
}

class IngressPlanner {
 public:
  IngressPlanner(const std::vector<Ptr<networkingv1::Ingress>>& ingresses, HostAssignment hosts,
                 ObjectSet without_claim)
      : pending_(ingresses), without_claim_(std::move(without_claim)), ports_(hosts.owners.ports) {
    plan_.owners = std::move(hosts.owners);
    plan_.conflicts = std::move(hosts.conflicts);
  }

  // Plans for a few milliseconds, or for one Ingress. Returns false once only finish() remains.
  bool advance() {
    constexpr std::size_t kWorkPerTurn = 100'000;
    for (work_ = 0; work_ < kWorkPerTurn;) {
      if (!pending_.empty()) {
        const Ptr<networkingv1::Ingress>& next = pending_.front();
        if (!isolate_ingress(*next, [&] { admit_within_budget(next); })) drop(next);
        pending_ = pending_.subspan(1);
      } else if (added_ < ingresses_.size()) {
        const ParsedIngress& ingress = ingresses_[added_++];
        if (!isolate_ingress(*ingress.object, [&] { add_ingress(ingress); })) drop(ingress.object);
        work_ += expanded_size(ingress) / 16;
      } else {
        return false;
      }
    }
    return true;
  }

  IngressPlan finish() {
    for (Route& route : plan_.routes) {
      route.refused |= route.host.empty() && refused_without_host_.contains(route.ns());
      const std::string_view path =
          std::string_view(route.path).substr(route.pattern ? kPatternStart.size() : 0);
      route.serves_sign_in = sign_in_paths_.contains({route.host, first_segment(path)});
    }
    close_client_auth_hosts();
    return std::move(plan_);
  }

 private:
  // As in ingress-nginx, some settings of one Ingress affect all paths of its hosts. Here, they
  // stay within the namespace.
  using HostKey = std::pair<std::string, std::string>;                // namespace, host
  using PathKey = std::tuple<std::string, std::string, std::string>;  // namespace, host, path
  struct CanaryBackend {
    std::string policy, pool;
  };

  void close_client_auth_hosts() {
    for (auto& [host, owner] : plan_.owners.hosts) {
      owner.closed = client_auth_.contains({owner.holder.ns, host}) ||
                     client_auth_.contains({owner.holder.ns, wildcard_of(host)});
    }
    for (const auto& [key, policy] : client_auth_) {
      const HostOwner* owner = plan_.owners.find(key.second);
      if (owner != nullptr && owner->closed && !owner->permits(key.first)) continue;
      plan_.client_auth_hosts.emplace(key.second, policy);
    }
  }

  // Parsing compiles the patterns, so their cost is checked first.
  void admit_within_budget(const Ptr<networkingv1::Ingress>& ingress) {
    work_ += ingress.object()->json().size();
    if (without_claim_.contains(ingress.object())) return drop(ingress);
    const auto is_within_budget = [&](std::string_view pattern) {
      // A plain path costs nothing to check, so it is served after the budget is used up.
      if (nginx::is_plain_path(pattern)) return true;
      return pattern_budget_.spend(ingress->ns(), [&] {
        const std::size_t cost = nginx::pattern_cost(pattern);
        work_ += cost;
        return cost;
      });
    };
    if (std::ranges::all_of(patterns_of(*ingress), is_within_budget))
      return admit(ParsedIngress(ingress));
    drop(ingress);
  }

  void drop(const Ptr<networkingv1::Ingress>& ingress) {
    plan_.dropped.push_back(ingress);
    if (without_claim_.contains(ingress.object())) {
      refuse_known_hosts(*ingress);
    } else {
      refuse_hosts(*ingress);
    }
    if (ingress->spec().default_backend().is_set()) refused_without_host_.insert(ingress->ns());
  }

  void admit(ParsedIngress ingress) {
    if (!budget_.take(ingress.object->ns(), expanded_size(ingress))) return drop(ingress.object);
    ingress.rules = permitted_rules(*ingress.object);
    if (refuses_whole_host(ingress)) refuse_hosts(*ingress.object);
    if (ingress.nginx.in_use) plan_.policies.emplace(ingress.name, ingress.object);
    std::ranges::move(certificates_of(*ingress.object), std::back_inserter(plan_.certificates));
    if (ingress.nginx.canary) return record_canary(ingress);
    record_hosts(ingress);
    ingresses_.push_back(std::move(ingress));
  }

  std::vector<networkingv1::IngressRule> permitted_rules(networkingv1::Ingress ingress) const {
    const Claimant claimant{ingress.ns(), ""};
    std::vector<networkingv1::IngressRule> out;
    for (const auto rule : ingress.spec().rules()) {
      if (plan_.owners.admits(rule.host(), claimant)) out.push_back(rule);
    }
    return out;
  }

  void refuse_hosts(networkingv1::Ingress ingress) {
    for (const auto rule : permitted_rules(ingress)) {
      if (rule.host().empty()) {
        refused_without_host_.insert(ingress.ns());
      } else {
        plan_.owners.claim(rule.host(), {ingress.ns(), ""});
        plan_.owners.hosts.at(rule.host()).refused.insert(ingress.ns());
      }
    }
  }

  // Adds no host to the table. The namespace's other routes for such a host either have an entry,
  // which may be a wildcard, or name no host.
  void refuse_known_hosts(networkingv1::Ingress ingress) {
    const Claimant claimant{ingress.ns(), ""};
    refused_without_host_.insert(claimant.ns);
    for (const auto rule : ingress.spec().rules()) {
      for (const std::string& host : {std::string(rule.host()), wildcard_of(rule.host())}) {
        const auto entry = plan_.owners.hosts.find(host);
        if (entry == plan_.owners.hosts.end() || !plan_.owners.admits(host, claimant)) continue;
        entry->second.refused.insert(claimant.ns);
      }
    }
  }

  void record_hosts(const ParsedIngress& ingress) {
    const auto& ns = ingress.object->ns();
    for (const auto rule : ingress.rules) {
      hosts_.emplace(ns, rule.host());
      if (ingress.unsupported.refuses()) continue;
      if (ingress.nginx.client_auth) client_auth_.emplace(HostKey(ns, rule.host()), ingress.name);
      if (const auto& auth = ingress.nginx.external_auth) {
        const std::string prefix = sign_in_path_of(*auth, rule.host());
        if (!prefix.empty()) sign_in_paths_.emplace(rule.host(), prefix);
      }
      for (const auto path : rule.http().paths()) {
        if (ingress.nginx.is_regex(path.path())) regex_hosts_.emplace(ns, rule.host());
      }
    }
    bool covers_all_rules = false;
    for (const auto tls : ingress.spec.tls()) {
      for (const auto& host : tls.hosts()) tls_hosts_.emplace(ns, host);
      covers_all_rules = covers_all_rules || tls.hosts().empty();
    }
    if (!covers_all_rules) return;
    for (const auto rule : ingress.rules) tls_hosts_.emplace(ns, rule.host());
  }

  // A canary has no routes of its own. The path "" stands for the default backend.
  void record_canary(const ParsedIngress& ingress) {
    if (ingress.unsupported.refuses()) return;
    const auto& ns = ingress.object->ns();
    for (const auto rule : ingress.rules) {
      for (const auto path : rule.http().paths()) {
        canaries_.emplace(PathKey(ns, rule.host(), path.path().empty() ? "/" : path.path()),
                          CanaryBackend{ingress.name, pool_of(path.backend(), ns)});
      }
    }
    if (!ingress.spec.default_backend().is_set()) return;
    canaries_.emplace(PathKey(ns, "", ""),
                      CanaryBackend{ingress.name, pool_of(ingress.spec.default_backend(), ns)});
  }

  bool has_certificate(const std::string& ns, const std::string& host) const {
    return tls_hosts_.contains({ns, host}) || tls_hosts_.contains({ns, wildcard_of(host)});
  }

  Route bare_route(const ParsedIngress& ingress, const std::string& host) const {
    Route route;
    route.name = ingress.name;
    route.created = ingress.object->metadata().creation_timestamp();
    route.ports = {ports_.http, ports_.https};
    route.host = host;
    return route;
  }

  // `path` is as written; "" for the default backend.
  Route backend_route(const ParsedIngress& ingress, const std::string& host,
                      const std::string& path, networkingv1::IngressBackend backend) const {
    const nginx::Annotations& nginx = ingress.nginx;
    const auto& ns = ingress.object->ns();
    Route route = bare_route(ingress, host);
    if (!path.empty()) route.path = path;
    route.refused = ingress.unsupported.refuses();
    if (route.refused) return route;
    route.ports = served_ports(ingress.object->annotations(), ports_);
    if (std::string pool = pool_of(backend, ns); !pool.empty()) {
      route.backends.emplace_back().pool = std::move(pool);
    }
    if (nginx.client_auth) {
      route.client_auth_policy = ingress.name;
    } else if (client_auth_.contains({ns, host}) && !is_acme_challenge(path)) {
      route.client_auth_policy = client_auth_.at({ns, host});
    }
    route.restricted = nginx.restricts_access() || !route.client_auth_policy.empty();
    if (const auto canary = canaries_.find({ns, path.empty() ? "" : host, path});
        canary != canaries_.end()) {
      route.canary_policy = canary->second.policy;
      route.canary_pool = canary->second.pool;
    }
    if (nginx.in_use) apply_annotations(ingress, route);
    return route;
  }

  static void apply_annotations(const ParsedIngress& ingress, Route& route) {
    const nginx::Annotations& nginx = ingress.nginx;
    route.policy = ingress.name;
    route.new_host = nginx.backend.host;
    if (ingress_class_of(*ingress.object) == "nginx") {
      route.timeout = kNginxReadTimeoutSeconds * 1000;
      route.drops_ambiguous_headers = true;
    }
    if (nginx.backend.read_timeout != 0) route.timeout = nginx.backend.read_timeout * 1000;
    if (nginx.rewrite_target != route.path) route.rewrite_template = nginx.rewrite_target;
    if (!nginx.backend.forwarded_prefix.empty()) {
      route.request.set.emplace_back("X-Forwarded-Prefix", nginx.backend.forwarded_prefix);
    }
    if (const auto& auth = nginx.external_auth) {
      const std::string& host = auth->host.empty() ? route.host : auth->host;
      route.auth_pool =
          PoolSource{
              {ingress.object->ns(), host}, fmt::to_string(auth->port), PoolSource::Kind::host}
              .name();
      if (!nginx.basic_auth && nginx.allowed_sources.empty() && nginx.denied_sources.empty() &&
          route.client_auth_policy.empty()) {
        route.sign_in_path = sign_in_path_of(*auth, route.host);
      }
    }
    if (nginx.redirect) {
      route.redirect.emplace().status = nginx.redirect->status;
      route.redirect_template = nginx.redirect->url;
    }
  }

  void add_ingress(const ParsedIngress& ingress) {
    for (const auto rule : ingress.rules) {
      add_host_redirects(ingress, rule.host());
      for (const auto path : rule.http().paths()) add_path(ingress, rule.host(), path);
    }
    const auto fallback = ingress.spec.default_backend();
    if (!fallback.is_set()) return;
    // The default backend serves unmatched paths on this Ingress's own hosts.
    for (const auto rule : ingress.rules) {
      if (!rule.host().empty()) add(ingress, backend_route(ingress, rule.host(), "", fallback));
    }
    Route route = backend_route(ingress, "", "", fallback);
    route.is_default_backend = true;
    add(ingress, std::move(route));
  }

  void add_path(const ParsedIngress& ingress, const std::string& host,
                networkingv1::HTTPIngressPath path) {
    const std::string text = path.path().empty() ? "/" : path.path();
    Route route = backend_route(ingress, host, text, path.backend());
    route.exact = path.path_type() == networkingv1::PathType::kExact;
    const bool regex =
        ingress.nginx.is_regex(text) ||
        (ingress.nginx.in_use && regex_hosts_.contains({ingress.object->ns(), host}));
    // The controller that a restricted path was written for may read it as a string prefix or a
    // regular expression. Requests that match only in that way must not reach another route.
    const bool widen = (route.refused || ingress.nginx.restricts_access()) &&
                       path.path_type() != networkingv1::PathType::kPrefix;
    if (!route.exact && (regex || widen)) {
      Route pattern = route;
      if (route.refused || nginx::is_valid_pattern(text)) make_pattern(pattern);
      add(ingress, std::move(pattern));
      // A path such as "/c++" must also be covered as it is written.
      if (ingress.nginx.is_regex(text) && !route.refused) return;
    }
    add(ingress, std::move(route));
  }

  void add_host_redirects(const ParsedIngress& ingress, const std::string& host) {
    if (ingress.unsupported.refuses()) return;
    if (!ingress.nginx.app_root.empty() && ingress.nginx.app_root != "/") {
      Route& root = plan_.routes.emplace_back(bare_route(ingress, host));
      root.exact = true;
      root.redirect.emplace();
      root.redirect_template = "$scheme://$http_host" + ingress.nginx.app_root;
    }
    const std::optional<std::string> alias = www_alias(host);
    if (!ingress.nginx.www_redirect || !alias ||
        !hosts_.emplace(ingress.object->ns(), *alias).second)
      return;
    Route& other = plan_.routes.emplace_back(bare_route(ingress, *alias));
    other.redirect = Redirect{"", host, 0, std::nullopt, kPermanentRedirect};
  }

  // Adds `route`, and replaces it by a redirect on the HTTP port if the Ingress requires HTTPS.
  void add(const ParsedIngress& ingress, Route route) {
    const nginx::Annotations& nginx = ingress.nginx;
    // On the port that the Ingress leaves out, another route would serve its restricted paths.
    if (nginx.restricts_access() && route.ports.size() == 1) {
      Route& closed = plan_.routes.emplace_back(route);
      closed.ports = {route.ports[0] == ports_.http ? ports_.https : ports_.http};
      closed.refused = true;
    }
    const bool https_only =
        nginx.force_ssl_redirect ||
        (nginx.ssl_redirect && has_certificate(ingress.object->ns(), route.host));
    const std::string_view path =
        std::string_view(route.path).substr(route.pattern ? kPatternStart.size() : 0);
    if (https_only && !route.refused && !is_acme_challenge(path) &&
        std::erase(route.ports, ports_.http) > 0) {
      Route& plain = plan_.routes.emplace_back(route);
      plain.ports = {ports_.http};
      plain.redirect = Redirect{"https", "", ports_.https, std::nullopt, kPermanentRedirect};
      plain.redirect_template.clear();
    }
    plan_.routes.push_back(std::move(route));
  }

  std::span<const Ptr<networkingv1::Ingress>> pending_;
  ObjectSet without_claim_;
  std::size_t added_ = 0;  // of `ingresses_`
  std::size_t work_ = 0;   // of this turn, in units of about 0.1 microseconds
  WebPorts ports_;
  NamespaceBudget budget_;
  PatternBudget pattern_budget_;
  std::vector<ParsedIngress> ingresses_;                         // without the canaries
  std::map<HostKey, std::string> client_auth_;                   // the oldest policy
  std::set<std::pair<std::string, std::string>> sign_in_paths_;  // host, prefix
  std::set<std::string, std::less<>> refused_without_host_;      // namespaces
  std::set<HostKey> hosts_, regex_hosts_, tls_hosts_;
  std::map<PathKey, CanaryBackend> canaries_;  // the oldest for each path
  IngressPlan plan_;
};

}  // namespace

Task<IngressPlan> plan_ingresses(std::vector<Ptr<networkingv1::Ingress>> ingresses,
                                 std::vector<HostClaim> claims, WebPorts ports) {
  ObjectSet without_claim = co_await add_claims(&ingresses, &claims);
  HostAssignment hosts = co_await assign_hosts(std::move(claims), ports);
  co_await check_patterns(&ingresses);
  IngressPlanner planner(ingresses, std::move(hosts), std::move(without_claim));
  while (planner.advance()) co_await yield();
  co_return planner.finish();
}

}  // namespace skiff::ingress

#include "node/config_tracker.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "config/namespace_budget.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::ingress {
namespace {

// A status update does not affect routes.
template <class T>
bool affects_routes(const Ptr<T>& before, const Ptr<T>& now) {
  return !before || !now || before->uid() != now->uid() || before->spec() != now->spec() ||
         before->annotations() != now->annotations() || before->deleting() != now->deleting();
}

// Adds a frame for the entries that differ from `sent`, and updates `sent`.
// Entries that are gone go into a frame in `removals`.
template <class T>
void add_differences(Updates<T> ConfigFrame::*member, const std::map<std::string, T>& wanted,
                     std::map<std::string, T>& sent, std::vector<ConfigFrame>& updates,
                     std::vector<ConfigFrame>& removals) {
  Updates<T> changed, removed;
  for (const auto& [name, entry] : wanted) {
    const auto previous = sent.find(name);
    if (previous != sent.end() && previous->second == entry) continue;
    changed.emplace(name, entry);
    sent.insert_or_assign(name, entry);
  }
  std::erase_if(sent, [&](const auto& entry) {
    if (wanted.contains(entry.first)) return false;
    removed.emplace(entry.first, std::nullopt);
    return true;
  });
  if (!changed.empty()) updates.emplace_back().*member = std::move(changed);
  if (!removed.empty()) removals.emplace_back().*member = std::move(removed);
}

std::set<std::string> pools_of(const std::vector<Route>& routes) {
  std::set<std::string> names;
  for (const Route& route : routes) {
    for (const WeightedBackend& backend : route.backends) names.insert(backend.pool);
    for (const Mirror& mirror : route.mirrors) names.insert(mirror.pool);
    names.insert({route.auth_pool, route.canary_pool});
  }
  names.erase("");
  return names;
}

}  // namespace

ConfigTracker::ConfigTracker(Env env, client::Client& client, client::InformerFactory& informers,
                             WebPorts ports, std::string cluster_domain,
                             std::function<void()> on_change)
    : env_(env),
      web_ports_(ports),
      on_change_(std::move(on_change)),
      ingresses_(informers),
      classes_(informers),
      pools_(env, informers, std::move(cluster_domain), on_change_),
      events_(env, client, "ingress-proxy"),
      secrets_(env, client, events_, client::resources::kSecrets,
               [this] { mark_credentials_stale(); }),
      config_maps_(env, client, events_, client::resources::kConfigMaps,
                   [this] { mark_credentials_stale(); }),
      gateways_(env, client, informers, [this] {
        routes_stale_ = true;
        on_change_();
      }) {
  const auto mark_routes_stale = [this](const auto& before, const auto& now) {
    if (!affects_routes(before, now)) return;
    routes_stale_ = true;
    on_change_();
  };
  ingresses_.add_handler(mark_routes_stale);
  classes_.add_handler(mark_routes_stale);
}

void ConfigTracker::mark_credentials_stale() {
  credentials_stale_ = true;
  on_change_();
}

Task<void> ConfigTracker::start(TaskGroup* group) {
  events_.start(*group);
  co_await ingresses_.wait_synced();
  co_await classes_.wait_synced();
  co_await pools_.wait_synced();
  group->spawn("gateways", gateways_.run(group));
  // An offline agent cannot learn that a CRD is absent, and a CRD may be missing from a set.
  constexpr Duration kGatewayTimeout = 10s;
  co_await race(gateways_.wait_synced(), env_.clock->sleep_for(kGatewayTimeout));
}

bool ConfigTracker::is_complete() const {
  return !routes_stale_ && !credentials_stale_ && gateways_.synced() && secrets_.synced() &&
         config_maps_.synced() && pools_.has_resolved_names();
}

Task<void> ConfigTracker::wait_until_complete(TaskGroup* group, std::function<bool()> needed) {
  constexpr Duration kPatience = 30s;
  TimePoint next_check = env_.clock->now() + kPatience;
  bool was_reachable = false;
  for (Duration pause = 5ms; needed(); pause = std::min<Duration>(2 * pause, 1s)) {
    co_await refresh(group);
    if (is_complete()) co_return;
    co_await env_.clock->sleep_for(pause);
    if (env_.clock->now() < next_check) continue;
    const bool reachable = co_await gateways_.is_reachable();
    next_check = env_.clock->now() + kPatience;
    if (!std::exchange(was_reachable, reachable) || !reachable) continue;
    log::warn("ingress", "failed to read all that routes refer to; going on without it");
    co_return;
  }
}

std::vector<Ptr<networkingv1::Ingress>> ConfigTracker::served_ingresses() const {
  const ControllerOf controller_of = [this](const std::string& name) {
    return classes_.get("", name)->spec().controller();
  };
  std::vector<Ptr<networkingv1::Ingress>> out = oldest_first(ingresses_);
  std::erase_if(out, [&](const auto& ingress) {
    return ingress->deleting() || !is_builtin_ingress(*ingress, controller_of);
  });
  return out;
}

TimePoint ConfigTracker::next_refresh() const {
  if (pools_.changed()) return TimePoint::min();
  return std::min(routes_stale_ ? routes_not_before_ : TimePoint::max(),
                  credentials_stale_ ? credentials_not_before_ : TimePoint::max());
}

Task<void> ConfigTracker::refresh(TaskGroup* group) {
  const bool plans = routes_stale_ && env_.clock->now() >= routes_not_before_;
  if (plans) {
    routes_stale_ = false;
    std::vector<Ptr<networkingv1::Ingress>> ingresses = served_ingresses();
    GatewayPlan gateways = co_await gateways_.plan(web_ports_);
    IngressPlan served =
        co_await plan_ingresses(std::move(ingresses), std::move(gateways.claims), web_ports_);
    earlier_reports_ = std::exchange(reports_, {});
    for (const auto& conflict : served.conflicts) report_conflict(*conflict.object, conflict.host);
    refresh_routes(std::move(served), std::move(gateways), *group);
    const std::size_t parts = ingresses_.size() + routes_.size() + certificates_.size();
    routes_not_before_ = env_.clock->now() + planning_period(parts);
  }
  if (plans || (credentials_stale_ && env_.clock->now() >= credentials_not_before_)) {
    co_await check_key_pairs();
    credentials_stale_ = false;
    refresh_identities();
    refresh_policies();
    refresh_tls_settings();
    // The Secrets of new routes arrive just after the plan, and do not wait for that.
    const std::size_t parts = certificates_.size() + policies_.size() + tls_sources_.size();
    if (!plans) credentials_not_before_ = env_.clock->now() + planning_period(parts);
  }
  pools_.refresh();
}

// Each plan finds the problems again, and in the same order. A namespace's further ones are
// reported once it has solved some of the first.
bool ConfigTracker::is_new_report(const std::string& ns, const std::string& key) {
  constexpr std::size_t kMaxReportsPerNamespace = 200;
  std::set<std::string>& reports = reports_[ns];
  if (reports.size() == kMaxReportsPerNamespace || !reports.insert(key).second) return false;
  return !earlier_reports_[ns].contains(key);
}

void ConfigTracker::report_conflict(const api::Object& object, const std::string& host) {
  if (!is_new_report(object.ns(), object.uid() + host)) return;
  events_.event(
      object, "Warning", "HostConflict",
      fmt::format("failed to serve {}: another namespace has named this host first", host));
}

// Budgets depend on the node's memory, so the controller cannot report this.
void ConfigTracker::report_dropped(networkingv1::Ingress ingress) {
  log_oversized(ingress.ns(), "ingress/" + ingress.key().to_string());
  if (!is_new_report(ingress.ns(), ingress.uid())) return;
  events_.event(ingress, "Warning", "TrafficRefused",
                "skiff's ingress proxy refuses this traffic because the namespace's Ingresses are "
                "too large, or this one is quarantined");
}

void ConfigTracker::report_shortage(const api::Value& document) {
  const auto report = api::decode_record<ShortageReport>(document);
  if (!report) return;
  const auto parts = split(report->route, '/');
  if (parts.size() != 3) return;
  const NamespacedName key{std::string(parts[1]), std::string(parts[2])};
  const api::ObjectPtr object = parts[0] == "ingress"
                                    ? ingresses_.get(key).object()
                                    : gateways_.find_route(parts[0], key).object();
  if (!object) return;
  if (report->reason == kTooManyConnections) {
    events_.event(*object, "Warning", kTooManyConnections,
                  "The ingress proxy is short of room for upgraded and TLS connections, and this "
                  "namespace is among those with the most. Some of them may be closed.");
  } else if (report->reason == kTooManyMirroredRequests) {
    events_.event(*object, "Warning", kTooManyMirroredRequests,
                  "The ingress proxy is short of room for mirrored requests, and this namespace is "
                  "among those with the most in progress. Some of them are dropped.");
  }
}

void ConfigTracker::log_oversized(const std::string& ns, const std::string& object) {
  if (!is_new_report(ns, object)) return;
  log::error("ingress", "failed to serve an object: it expands to too much proxy configuration",
             {{"object", object}});
}

void ConfigTracker::refresh_routes(IngressPlan served, GatewayPlan plan, TaskGroup& group) {
  ports_.clear();
  if (!served.routes.empty()) ports_ = {{web_ports_.http, false}, {web_ports_.https, true}};
  plan.routes.reserve(plan.routes.size() + served.routes.size());
  std::ranges::move(served.routes, std::back_inserter(plan.routes));
  has_sent_routes_ = has_sent_routes_ && routes_ == plan.routes;
  routes_ = std::move(plan.routes);
  policy_ingresses_ = std::move(served.policies);
  client_auth_hosts_ = std::move(served.client_auth_hosts);
  owners_ = std::move(served.owners);
  for (const auto& ingress : served.dropped) report_dropped(*ingress);
  certificates_ = std::move(plan.certificates);
  for (CertificateUse& use : served.certificates) {
    certificates_.push_back({web_ports_.https, std::move(use)});
  }
  ports_.merge(plan.ports);
  listeners_ = std::move(plan.listeners);
  tls_sources_ = std::move(plan.tls);
  track_objects(group);
  for (const NamespacedName& service : pools_.track(pools_of(routes_))) {
    log_oversized(service.ns, "service/" + service.to_string());
  }
}

void ConfigTracker::track_objects(TaskGroup& group) {
  std::set<NamespacedName> secrets, config_maps;
  for (const auto& [name, source] : tls_sources_) {
    config_maps.insert(source.ca_bundles.begin(), source.ca_bundles.end());
    if (source.client_certificate) secrets.insert(*source.client_certificate);
  }
  config_maps_.track(config_maps, group);
  for (const auto& c : certificates_) secrets.insert(c.use.secret);
  for (const auto& [policy, ingress] : policy_ingresses_) {
    for (const std::string& name : nginx::parse_annotations(*ingress).secrets()) {
      secrets.insert({ingress->ns(), name});
    }
  }
  secrets_.track(secrets, group);
  std::erase_if(checked_secrets_,
                [&](const auto& entry) { return !secrets.contains(entry.first); });
}

// Settings that are incomplete are left out, so the proxy refuses the traffic that needs them.
void ConfigTracker::refresh_tls_settings() {
  tls_settings_.clear();
  NamespaceBudget budget;
  for (const auto& [name, source] : tls_sources_) {
    TlsSettings settings{.server_name = source.server_name};
    for (const NamespacedName& key : source.ca_bundles) {
      const auto& pem = ca_bundles_.get(Ptr<corev1::ConfigMap>(config_maps_.get(key, nullptr)));
      if (pem) settings.ca_pem += *pem;
    }
    if (settings.ca_pem.empty()) continue;
    if (source.client_certificate) {
      const ServerIdentity* pair = key_pair(*source.client_certificate);
      if (pair == nullptr) continue;
      settings.certificate_pem = pair->certificate_pem;
      settings.key_pem = pair->key_pem;
    }
    if (budget.take(source.ns, settings.ca_pem.size() + settings.certificate_pem.size() +
                                   settings.key_pem.size())) {
      tls_settings_.emplace(name, std::move(settings));
    } else {
      log_oversized(source.ns, name);
    }
  }
  ca_bundles_.forget_unused();
}

// The proxy refuses the routes of a policy that it does not have.
void ConfigTracker::refresh_policies() {
  auto previous = std::exchange(policies_, {});
  auto previous_inputs = std::exchange(policy_inputs_, {});
  NamespaceBudget budget;
  for (const auto& [name, ingress] : policy_ingresses_) {
    const auto annotations = nginx::parse_annotations(*ingress);
    const auto secret_named = [this, &ns = ingress->ns()](const std::string& secret) {
      return Ptr<corev1::Secret>(secrets_.get({ns, secret}, nullptr));
    };
    std::vector<api::ObjectPtr> inputs{ingress.object()};
    std::size_t bytes = ingress->annotations().json().footprint();
    for (const std::string& secret_name : annotations.secrets()) {
      const Ptr<corev1::Secret> secret = secret_named(secret_name);
      inputs.push_back(secret.object());
      if (secret) bytes += secret->json().footprint();
    }
    if (!budget.take(ingress->ns(), bytes)) {
      report_dropped(*ingress);
      continue;
    }
    if (previous_inputs[name] == inputs) {
      policies_.insert(previous.extract(name));
    } else {
      std::map<std::string, std::string> problems;  // the Ingress controller reports them
      policies_[name] = {nginx::annotation_source(*ingress),
                         load_credentials(annotations, secret_named, problems)};
    }
    policy_inputs_[name] = std::move(inputs);
  }
  certificate_requests_.clear();
  for (const auto& [host, name] : client_auth_hosts_) {
    if (!policies_.contains(name)) continue;
    const std::string& ca_pem = policies_.at(name).credentials.client_ca_pem;
    if (!ca_pem.empty() && budget.take(policy_ingresses_.at(name)->ns(), ca_pem.size())) {
      certificate_requests_[host] = ca_pem;
    }
  }
}

const ServerIdentity* ConfigTracker::key_pair(const NamespacedName& key) {
  bool known = false;
  const Ptr<corev1::Secret> secret(secrets_.get(key, &known));
  if (!known) return nullptr;
  const auto [entry, added] = checked_secrets_.try_emplace(key);
  CheckedSecret& checked = entry->second;
  if (!added && checked.secret == secret) return checked.key_pair ? &*checked.key_pair : nullptr;
  checked = {secret, std::nullopt};
  std::string problem = secret ? "internal error" : "Secret not found";
  const auto check = [&] {
    ServerIdentity identity{
        {}, {}, secret_value(*secret, "tls.crt"), secret_value(*secret, "tls.key")};
    const auto usable = http::check_identity({identity.certificate_pem, identity.key_pem});
    if (!usable) {
      problem = usable.error().message;
    } else {
      const auto read = pki::Certificate::from_pem(identity.certificate_pem);
      if (read) identity.names = read->dns_names();
      checked.key_pair = std::move(identity);
    }
  };
  if (secret) isolate({"rules", "v1/secrets", key.ns, key.name, secret->uid()}, check);
  if (checked.key_pair) return &*checked.key_pair;
  log::warn("ingress", "failed to load TLS Secret; listeners use the default certificate instead",
            {{"secret", key.to_string()}, {"error", problem}});
  return nullptr;
}

// Caches the results for refresh_identities(). Each takes about a millisecond, and thousands of
// Secrets can arrive at once.
Task<void> ConfigTracker::check_key_pairs() {
  YieldCounter checked(8);
  for (const auto& c : certificates_) {
    key_pair(c.use.secret);
    if (checked.add()) co_await yield();
  }
}

void ConfigTracker::refresh_identities() {
  if (default_identity_.certificate_pem.empty()) default_identity_ = generate_default_identity();
  default_identity_.ports.clear();
  for (const auto& [port, tls] : ports_) {
    if (tls) default_identity_.ports.push_back(port);
  }
  identities_ = {default_identity_};
  NamespaceBudget budget;
  const ServerIdentity* previous = nullptr;
  std::vector<Claimant> claimants(1);  // of each identity
  for (const auto& c : certificates_) {
    const ServerIdentity* pair = key_pair(c.use.secret);
    if (pair == nullptr) continue;
    std::vector<std::string> names = c.use.hosts.empty() ? pair->names : c.use.hosts;
    if (c.use.claimant.gateway_ns.empty()) std::erase(names, "");  // an Ingress sets no default
    if (names.empty()) continue;
    // Consecutive uses of a Secret, such as a wildcard certificate, share one copy.
    ServerIdentity& last = identities_.back();
    const bool reuses_last =
        pair == previous && last.ports[0] == c.port && claimants.back() == c.use.claimant;
    std::size_t bytes = reuses_last ? 0 : pair->certificate_pem.size() + pair->key_pem.size();
    for (const std::string& name : names) bytes += sizeof(std::string) + name.size();
    if (!budget.take(c.use.secret.ns, bytes)) {
      log_oversized(c.use.secret.ns, "secret/" + c.use.secret.to_string());
    } else if (reuses_last) {
      last.names.insert(last.names.end(), names.begin(), names.end());
    } else {
      identities_.push_back({{c.port}, names, pair->certificate_pem, pair->key_pem});
      claimants.push_back(c.use.claimant);
      previous = pair;
    }
  }
  std::vector<CertificateOffer> offers;
  for (std::size_t i = 1; i < identities_.size(); ++i) {
    if (identities_[i].ports[0] != web_ports_.https) continue;
    offers.push_back({claimants[i], &identities_[i].names});
  }
  assign_certificates(owners_, offers);
}

ServerIdentity ConfigTracker::generate_default_identity() const {
  const auto authority = pki::CertificateAuthority::create(*env_.clock, *env_.random,
                                                           "skiff ingress, no certificate given");
  pki::LeafOptions leaf;
  leaf.subject.common_name = "ingress.default";
  leaf.dns_names = {"ingress.default"};
  leaf.server = true;
  const auto pair = authority.issue(*env_.clock, *env_.random, leaf);
  if (!pair) return {};
  return {{}, {""}, pair->certificate_pem, pair->key_pem};
}

Task<Result<void>> ConfigTracker::send_owners(
    const std::function<Task<Result<void>>(ConfigFrame)>* send) const {
  constexpr std::size_t kHostsPerFrame = 256;
  for (auto next = owners_.hosts.begin(); next != owners_.hosts.end();) {
    ConfigFrame frame{.owners = {web_ports_}};
    for (std::size_t i = 0; i < kHostsPerFrame && next != owners_.hosts.end(); ++i, ++next) {
      frame.owners.hosts.insert(*next);
    }
    SKIFF_CO_CHECK(co_await (*send)(std::move(frame)));
    co_await yield();
  }
  co_return Result<void>();
}

Task<Result<void>> ConfigTracker::send_changes(
    std::function<Task<Result<void>>(ConfigFrame)> send) {
  std::vector<ConfigFrame> frames, removals;
  if (sent_identities_ != identities_ || sent_certificate_requests_ != certificate_requests_) {
    frames.push_back({.identities = identities_,
                      .certificate_requests = certificate_requests_,
                      .certificate_request_port = web_ports_.https});
    sent_identities_ = identities_;
    sent_certificate_requests_ = certificate_requests_;
  }
  add_differences(&ConfigFrame::pools, pools_.pools(), sent_pools_, frames, removals);
  add_differences(&ConfigFrame::policies, policies_, sent_policies_, frames, removals);
  add_differences(&ConfigFrame::tls_settings, tls_settings_, sent_tls_settings_, frames, removals);
  for (ConfigFrame& frame : frames) SKIFF_CO_CHECK(co_await send(std::move(frame)));
  if (!has_sent_routes_ || sent_listeners_ != listeners_ || sent_owners_ != owners_) {
    constexpr std::size_t kRoutesPerFrame = 256;
    SKIFF_CO_CHECK(co_await send_owners(&send));
    sent_owners_ = owners_;
    has_sent_routes_ = false;
    sent_listeners_ = listeners_;
    auto next = routes_.begin();
    for (bool more = true; more;) {
      std::vector<Route> list;
      while (list.size() < kRoutesPerFrame && next != routes_.end()) list.push_back(*next++);
      more = next != routes_.end();
      ConfigFrame frame{.routes = std::move(list), .more = more};
      if (!more) frame.listeners = listeners_;
      SKIFF_CO_CHECK(co_await send(std::move(frame)));
      if (more) co_await yield();  // sending does not have to suspend
    }
    has_sent_routes_ = true;
  }
  for (ConfigFrame& frame : removals) SKIFF_CO_CHECK(co_await send(std::move(frame)));
  co_return Result<void>();
}

void ConfigTracker::forget_sent() {
  has_sent_routes_ = false;
  sent_identities_.reset();
  sent_pools_.clear();
  sent_tls_settings_.clear();
  sent_policies_.clear();
}

}  // namespace skiff::ingress

#include "catalog.hpp"

#include <algorithm>

#include "namespace_budget.hpp"
#include "skiff/api/ingress_support.hpp"
#include "skiff/base/activity.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/text.hpp"
#include "skiff/http/tls.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::ingress {
namespace {

using api::ObjectPtr;
namespace resources = client::resources;

const client::Ref kIngresses{"networking.k8s.io", "v1", "ingresses"};
const client::Ref kClasses{"networking.k8s.io", "v1", "ingressclasses"};
// Of one Service: its ports that routes use, and the endpoints of all of those together.
constexpr std::size_t kMaxPools = 256, kMaxEndpoints = 50'000;
constexpr const char* kByService = "ingress-service";
constexpr const char* kServiceName = "kubernetes.io/service-name";

// Writing its status changes nothing about an Ingress.
bool affects_routes(const ObjectPtr& before, const ObjectPtr& now) {
  return !before || !now || before->uid() != now->uid() || (*before)["spec"] != (*now)["spec"] ||
         before->annotations() != now->annotations();
}

NamespacedName service_of(const api::Object& slice) {
  return {slice.ns(), slice.labels()[kServiceName].as_string()};
}

std::string text_of(const api::Object& secret, const char* key) {
  auto text = base64_decode(secret["data"][key].as_string());
  return text ? std::move(*text) : std::string();
}

}  // namespace

Catalog::Catalog(Env env, client::Client& client, client::InformerFactory& informers,
                 WebPorts ports, std::function<void()> moved)
    : env_(env),
      web_(ports),
      moved_(std::move(moved)),
      ingresses_(informers.get(kIngresses)),
      classes_(informers.get(kClasses)),
      services_(informers.get(resources::kServices)),
      slices_(informers.get(resources::kEndpointSlices)),
      secrets_(env, client,
               [this] {
                 identities_stale_ = true;
                 moved_();
               }),
      gateways_(env, client, services_, [this] {
        routes_stale_ = true;
        moved_();
      }) {
  slices_.add_index(kByService, [](const api::Object& slice) {
    return std::vector<std::string>{service_of(slice).to_string()};
  });
  const auto routes = [this](const ObjectPtr& before, const ObjectPtr& now) {
    if (!affects_routes(before, now)) return;
    routes_stale_ = true;
    moved_();
  };
  ingresses_.add_handler(routes);
  classes_.add_handler(routes);
  services_.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
    record_service((now ? now : before)->key());
  });
  slices_.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
    record_service(service_of(now ? *now : *before));
  });
}

Task<void> Catalog::wait_synced() {
  for (client::Informer* informer : {&ingresses_, &classes_, &services_, &slices_}) {
    co_await informer->wait_synced();
  }
}

void Catalog::record_service(const NamespacedName& service) {
  const auto found = pools_of_.find(service);
  if (found == pools_of_.end()) return;
  pools_stale_.insert(found->second.begin(), found->second.end());
  moved_();
}

// Sorted by age, because the oldest Ingress wins a host and path conflict.
std::vector<ObjectPtr> Catalog::served_ingresses() const {
  const api::ControllerOf controller_of = [this](std::string_view name) -> std::string_view {
    const ObjectPtr known = classes_.get("", std::string(name));
    if (!known) return "";
    return (*known)["spec"]["controller"].as_string();
  };
  std::vector<ObjectPtr> out;
  for (const auto& [key, ingress] : ingresses_.all()) {
    if (!ingress->deleting() && api::is_builtin_ingress(ingress->root(), controller_of))
      out.push_back(ingress);
  }
  std::ranges::stable_sort(
      out, {}, [](const ObjectPtr& i) { return i->metadata()["creationTimestamp"].as_string(); });
  return out;
}

void Catalog::refresh(TaskGroup& group) {
  if (std::exchange(routes_stale_, false)) refresh_routes(group);
  if (std::exchange(identities_stale_, false)) refresh_identities();
  refresh_pools();
}

void Catalog::refuse_restricted_hosts() {
  const std::set<std::string> logged = std::exchange(refused_hosts_, {});
  std::vector<Route> refusals;
  for (const ObjectPtr& ingress : served_ingresses()) {
    for (Route& route : host_refusals_of(*ingress, web_)) {
      if (!refused_hosts_.insert(route.host).second) continue;
      if (!logged.contains(route.host)) {
        log::warn("ingress",
                  "refusing all Ingresses of a host: a host-wide restriction is not implemented",
                  {{"host", route.host}, {"ingress", ingress->key().to_string()}});
      }
      refusals.push_back(std::move(route));
    }
  }
  std::erase_if(routes_, [this](const Route& r) { return refused_hosts_.contains(r.host); });
  std::ranges::move(refusals, std::back_inserter(routes_));
}

void Catalog::log_oversized(const std::string& object) {
  constexpr std::size_t kMaxRemembered = 1000;
  if (oversized_.size() >= kMaxRemembered) oversized_.clear();
  if (!oversized_.insert(object).second) return;
  log::error("ingress", "failed to serve an object: it expands to too much proxy configuration",
             {{"object", object}});
}

void Catalog::refresh_routes(TaskGroup& group) {
  routes_.clear();
  certificates_.clear();
  NamespaceBudget budget;
  for (const ObjectPtr& ingress : served_ingresses()) {
    const api::Object& i = *ingress;
    isolate({"rules", "networking.k8s.io/v1/ingresses", i.ns(), i.name(), i.uid()}, [&] {
      if (!budget.take(i.ns(), expanded_size(i)))
        return log_oversized("ingress/" + i.key().to_string());
      std::ranges::move(routes_of(i, web_), std::back_inserter(routes_));
      for (CertificateUse& use : certificates_of(i)) {
        certificates_.push_back({std::move(use), {web_.https}, false});
      }
    });
  }
  refuse_restricted_hosts();
  ports_.clear();
  if (!routes_.empty()) ports_ = {{web_.http, false}, {web_.https, true}};
  GatewayPlan plan = gateways_.plan(web_);
  std::ranges::move(plan.routes, std::back_inserter(routes_));
  for (GatewayPlan::Certificate& c : plan.certificates) {
    const bool for_all = c.use.hosts.empty();
    certificates_.push_back({std::move(c.use), {c.port}, for_all});
  }
  ports_.merge(plan.ports);
  std::set<NamespacedName> secrets;
  for (const Certificate& c : certificates_) secrets.insert(c.use.secret);
  secrets_.follow(secrets, group);
  std::erase_if(checked_secrets_,
                [&](const auto& entry) { return !secrets.contains(entry.first); });
  identities_stale_ = true;
  pools_of_.clear();
  for (const Route& route : routes_) {
    for (const WeightedBackend& share : route.shares) {
      pools_of_[PoolSource::parse(share.pool).service].insert(share.pool);
    }
    for (const Mirror& mirror : route.mirrors) {
      pools_of_[PoolSource::parse(mirror.pool).service].insert(mirror.pool);
    }
  }
  // A pool may have lost its last route, or have won its first.
  for (const auto& [name, endpoints] : pools_) pools_stale_.insert(name);
  for (const auto& [service, names] : pools_of_) pools_stale_.insert(names.begin(), names.end());
}

void Catalog::refresh_pools() {
  for (const std::string& name : std::exchange(pools_stale_, {})) {
    const PoolSource source = PoolSource::parse(name);
    const auto used = pools_of_.find(source.service);
    if (used == pools_of_.end() || !used->second.contains(name)) {
      pools_.erase(name);
      continue;
    }
    std::vector<std::string>& endpoints = pools_[name];
    endpoints.clear();
    const ObjectPtr service = services_.get(source.service);
    if (!service) continue;
    const NamespacedName& key = source.service;
    const std::size_t max = kMaxEndpoints / used->second.size();
    isolate({"rules", "v1/services", key.ns, key.name, service->uid()}, [&] {
      if (used->second.size() > kMaxPools) return log_oversized("service/" + key.to_string());
      const auto slices = slices_.by_index(kByService, key.to_string());
      endpoints = endpoints_of(source, service->root(), slices, max);
    });
  }
}

const Identity* Catalog::key_pair(const NamespacedName& key) {
  bool known = false;
  const ObjectPtr secret = secrets_.get(key, &known);
  if (!known) return nullptr;
  const auto [entry, added] = checked_secrets_.try_emplace(key);
  CheckedSecret& checked = entry->second;
  if (!added && checked.secret == secret) return checked.key_pair ? &*checked.key_pair : nullptr;
  checked = {secret, std::nullopt};
  std::string problem = secret ? "internal error" : "Secret not found";
  const auto check = [&] {
    Identity identity{{}, {}, text_of(*secret, "tls.crt"), text_of(*secret, "tls.key")};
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
  log::warn("ingress", "failed to load TLS Secret; using the default certificate",
            {{"secret", key.to_string()}, {"error", problem}});
  return nullptr;
}

void Catalog::refresh_identities() {
  if (default_.certificate_pem.empty()) default_ = default_identity();
  default_.ports.clear();
  for (const auto& [port, tls] : ports_) {
    if (tls) default_.ports.push_back(port);
  }
  identities_ = {default_};
  NamespaceBudget budget;
  const Identity* previous = nullptr;
  for (const Certificate& c : certificates_) {
    const Identity* pair = key_pair(c.use.secret);
    if (pair == nullptr) continue;
    const auto& names = c.use.hosts.empty() && !c.for_all ? pair->names : c.use.hosts;
    if (names.empty() && !c.for_all) continue;
    // Consecutive uses of a Secret, such as a wildcard certificate, share one copy.
    Identity& last = identities_.back();
    const bool shares =
        pair == previous && last.ports == c.ports && !last.names.empty() && !names.empty();
    std::size_t bytes = shares ? 0 : pair->certificate_pem.size() + pair->key_pem.size();
    for (const std::string& name : names) bytes += sizeof name + name.size();
    if (!budget.take(c.use.secret.ns, bytes)) {
      log_oversized("secret/" + c.use.secret.to_string());
    } else if (shares) {
      last.names.insert(last.names.end(), names.begin(), names.end());
    } else {
      identities_.push_back({c.ports, names, pair->certificate_pem, pair->key_pem});
      previous = pair;
    }
  }
}

Identity Catalog::default_identity() const {
  const auto authority = pki::CertificateAuthority::create(*env_.clock, *env_.random,
                                                           "skiff ingress, no certificate given");
  pki::LeafOptions leaf;
  leaf.subject.common_name = "ingress.default";
  leaf.dns_names = {"ingress.default"};
  leaf.server = true;
  const auto pair = authority.issue(*env_.clock, *env_.random, leaf);
  if (!pair) return {};
  return {{}, {}, pair->certificate_pem, pair->key_pem};
}

std::vector<Value> Catalog::take() {
  std::vector<Value> frames;
  if (sent_identities_ != identities_) {
    Value list = Value::array();
    for (const Identity& i : identities_) list.push_back(to_value(i));
    frames.push_back(Value::object({{"identities", std::move(list)}}));
    sent_identities_ = identities_;
  }
  Value fresh = Value::object(), gone = Value::object();
  for (const auto& [name, endpoints] : pools_) {
    const auto previous = sent_pools_.find(name);
    if (previous != sent_pools_.end() && previous->second == endpoints) continue;
    Value list = Value::array();
    for (const std::string& endpoint : endpoints) list.push_back(endpoint);
    fresh.set(name, std::move(list));
  }
  for (const auto& [name, endpoints] : sent_pools_) {
    if (!pools_.contains(name)) gone.set(name, Value());
  }
  sent_pools_ = pools_;
  if (!fresh.empty()) frames.push_back(Value::object({{"pools", std::move(fresh)}}));
  if (sent_routes_ != routes_) {
    Value list = Value::array();
    for (const Route& r : routes_) list.push_back(to_value(r));
    frames.push_back(Value::object({{"routes", std::move(list)}}));
    sent_routes_ = routes_;
  }
  if (!gone.empty()) frames.push_back(Value::object({{"pools", std::move(gone)}}));
  return frames;
}

void Catalog::forget_taken() {
  sent_routes_.reset();
  sent_identities_.reset();
  sent_pools_.clear();
}

}  // namespace skiff::ingress

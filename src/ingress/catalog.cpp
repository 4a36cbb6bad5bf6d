#include "catalog.hpp"

#include <algorithm>

#include "skiff/api/ingress_support.hpp"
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

void Catalog::refresh_routes(TaskGroup& group) {
  routes_.clear();
  certificates_.clear();
  for (const ObjectPtr& ingress : served_ingresses()) {
    std::ranges::move(routes_of(*ingress, web_), std::back_inserter(routes_));
    for (CertificateUse& use : certificates_of(*ingress)) {
      certificates_.push_back({std::move(use), {web_.https}, false});
    }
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
    const ObjectPtr service = services_.get(source.service);
    pools_[name] = service ? endpoints_of(source, service->root(),
                                          slices_.by_index(kByService, source.service.to_string()))
                           : std::vector<std::string>();
  }
}

std::optional<Identity> Catalog::identity_for(const Certificate& certificate) {
  const CertificateUse& use = certificate.use;
  bool known = false;
  const ObjectPtr secret = secrets_.get(use.secret, &known);
  std::string problem;
  Identity identity;
  if (!secret) {
    problem = known ? "Secret not found" : "";
  } else {
    identity = {certificate.ports, use.hosts, text_of(*secret, "tls.crt"),
                text_of(*secret, "tls.key")};
    const auto usable = http::check_identity({identity.certificate_pem, identity.key_pem});
    if (!usable) problem = usable.error().message;
  }
  std::string& reported = error_messages_[use.secret];
  if (problem != reported && !problem.empty()) {
    log::warn("ingress", "failed to load TLS Secret; using the default certificate",
              {{"secret", use.secret.to_string()}, {"error", problem}});
  }
  reported = problem;
  if (!secret || !problem.empty()) return std::nullopt;
  if (!identity.names.empty() || certificate.for_all) return identity;
  const auto read = pki::Certificate::from_pem(identity.certificate_pem);
  if (read) identity.names = read->dns_names();
  if (identity.names.empty()) return std::nullopt;
  return identity;
}

void Catalog::refresh_identities() {
  if (default_.certificate_pem.empty()) default_ = default_identity();
  default_.ports.clear();
  for (const auto& [port, tls] : ports_) {
    if (tls) default_.ports.push_back(port);
  }
  identities_ = {default_};
  for (const Certificate& c : certificates_) {
    if (auto identity = identity_for(c)) identities_.push_back(std::move(*identity));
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

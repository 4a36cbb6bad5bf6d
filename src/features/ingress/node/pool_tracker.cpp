#include "node/pool_tracker.hpp"

#include "config/gateway.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// Of one Service: its ports that routes use, and the endpoints of all of those together.
constexpr std::size_t kMaxPools = 256, kMaxEndpoints = 50'000;
constexpr const char* kByService = "ingress-service";
constexpr const char* kServiceNameLabel = "kubernetes.io/service-name";

NamespacedName service_of(api::discoveryv1::EndpointSlice slice) {
  return {slice.ns(), slice.labels()[kServiceNameLabel]};
}

// An ExternalName Service need not list its ports. If it does, the target port applies.
std::string external_port(corev1::ServiceSpec service, const std::string& wanted) {
  for (const auto port : service.ports()) {
    if (port.name() != wanted && fmt::to_string(port.port()) != wanted) continue;
    const std::int64_t target = port.target_port().as_int();
    return fmt::to_string(target > 0 ? target : port.port());
  }
  return wanted;
}

}  // namespace

PoolTracker::PoolTracker(Env env, client::InformerFactory& informers, std::string cluster_domain,
                         std::function<void()> on_change)
    : cluster_domain_(std::move(cluster_domain)),
      on_change_(std::move(on_change)),
      services_(informers),
      slices_(informers),
      names_(env, [this](const NamespacedName& name) {
        invalidate({PoolSource::Kind::host, name});
      }) {
  slices_.add_index(kByService, [](api::discoveryv1::EndpointSlice slice) {
    return std::vector<std::string>{service_of(slice).to_string()};
  });
  services_.add_handler([this](const auto& before, const auto& now) {
    invalidate({PoolSource::Kind::service, (now ? now : before)->key()});
  });
  slices_.add_handler([this](const auto& before, const auto& now) {
    invalidate({PoolSource::Kind::service, service_of(now ? *now : *before)});
  });
}

Task<void> PoolTracker::wait_synced() {
  co_await services_.wait_synced();
  co_await slices_.wait_synced();
}

// The pools record their dependencies again when they are recomputed.
void PoolTracker::invalidate(const Dependency& dependency) {
  auto entry = dependents_.extract(dependency);
  if (!entry) return;
  stale_.merge(entry.mapped());
  on_change_();
}

std::vector<NamespacedName> PoolTracker::track(std::set<std::string> names) {
  pools_.clear();
  dependents_.clear();
  pool_counts_.clear();
  std::vector<NamespacedName> oversized;
  for (const std::string& name : names) {
    const NamespacedName service = PoolSource::parse(name).service;
    if (++pool_counts_[service] == kMaxPools + 1) oversized.push_back(service);
  }
  stale_ = std::move(names);
  return oversized;
}

void PoolTracker::refresh() {
  for (const std::string& name : std::exchange(stale_, {})) pools_[name] = look_up(name);
  names_.forget_if([this](const NamespacedName& name) {
    return !dependents_.contains({PoolSource::Kind::host, name});
  });
}

// "NAME.NAMESPACE.svc", with or without the cluster domain, which the node's resolver does not
// know.
std::optional<NamespacedName> PoolTracker::service_named(std::string_view host) const {
  const std::string_view name = next_token(host, '.'), ns = next_token(host, '.');
  if (ns.empty() || (host != "svc" && host != "svc." + cluster_domain_)) return std::nullopt;
  return NamespacedName{std::string(ns), std::string(name)};
}

Pool PoolTracker::look_up(const std::string& name) {
  constexpr int kMaxAliases = 4;  // ExternalName Services may refer to each other
  PoolSource source = PoolSource::parse(name);
  const std::string ns = source.service.ns;  // external names are charged to it
  Pool pool;
  const std::size_t pool_count = pool_counts_.at(source.service);
  if (pool_count > kMaxPools) return pool;
  for (int aliases = 0; aliases <= kMaxAliases; ++aliases) {
    const bool through_name = source.kind == PoolSource::Kind::host;
    if (through_name) {
      const std::string host(trim(source.service.name, "."));
      if (pool.server_name.empty()) pool.server_name = host;
      const std::optional<NamespacedName> cluster_service = service_named(host);
      source.service = cluster_service.value_or(NamespacedName{ns, host});
      if (cluster_service) source.kind = PoolSource::Kind::service;
    }
    dependents_[{source.kind, source.service}].insert(name);
    if (source.kind == PoolSource::Kind::host) {
      pool.external = true;
      if (!parse_integer<std::uint16_t>(source.port)) break;
      for (const std::string& address : names_.addresses(source.service)) {
        pool.endpoints.push_back(authority_of(address, source.port));
      }
      break;
    }
    const Ptr<corev1::Service> service = services_.get(source.service);
    if (!service) break;
    pool.refused = unsupported_in_backend(*service).refuses();
    if (pool.refused) break;
    const auto spec = service->spec();
    if (spec.type() == corev1::ServiceType::kExternalName) {
      source = {
          {ns, spec.external_name()}, external_port(spec, source.port), PoolSource::Kind::host};
      continue;
    }
    if (pool.server_name.empty()) pool.server_name = service->name() + "." + service->ns() + ".svc";
    // Any number of names can lead to one Service, so each gets only the smallest share.
    const std::size_t max = kMaxEndpoints / (through_name ? kMaxPools : pool_count);
    isolate({"rules", "v1/services", service->ns(), service->name(), service->uid()}, [&] {
      const auto slices = slices_.by_index(kByService, source.service.to_string());
      pool.endpoints = endpoints_of(source, *service, slices, max);
      pool.external = std::ranges::any_of(slices, [](const auto& slice) {
        return slice->labels()[kSliceManagerLabel] == kGatewayManager;
      });
    });
    break;
  }
  return pool;
}

}  // namespace skiff::ingress

#include "ports/load_balancers.hpp"

#include "network/cluster_network.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/wellknown/load_balancer.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

using api::corev1::Service;
using api::discoveryv1::EndpointSlice;

constexpr const char* kServiceNameLabel = "kubernetes.io/service-name";

bool needs_balancer(Service service) {
  return service.spec().type() == api::corev1::ServiceType::kLoadBalancer &&
         !service.spec().has_load_balancer_class() && !service.deleting();
}

// The finalizer of a Service with a class belongs to that class's controller.
bool concerns_balancers(Service service) {
  return needs_balancer(service) || (service.has_finalizer(wellknown::kLoadBalancerFinalizer) &&
                                     !service.spec().has_load_balancer_class());
}

bool has_local_policy(Service service) {
  return needs_balancer(service) && service.spec().external_traffic_policy() ==
                                        api::corev1::ServiceExternalTrafficPolicy::kLocal;
}

bool has_ipv4_family(Service service) {
  for (const auto& family : service.spec().ip_families()) {
    if (family == "IPv4") return true;
  }
  return false;
}

struct BalancerAddress {
  int cluster = 0;
  int number = 0;
};

// For the address of any local cluster's load balancer, in any form.
std::optional<BalancerAddress> parse_balancer_address(std::string_view text) {
  const auto address = IpAddress::parse(text);
  if (!address) return std::nullopt;
  const IpAddress routed = wellknown::routed_form(*address);
  const auto network = ClusterNetwork::containing(routed);
  const int number = routed.view().back();
  if (!network || number > ClusterNetwork::kMaxBalancers || network->balancer(number) != routed)
    return std::nullopt;
  return BalancerAddress{network->number, number};
}

int requested_number(Service service) {
  const auto address = parse_balancer_address(service.spec().load_balancer_ip());
  return address && address->cluster == cluster_network().number ? address->number : 0;
}

// The status of a clone still has an address of the original.
int recorded_number(Service service) {
  const auto address = parse_balancer_address(service.status().load_balancer().ingress()[0].ip());
  return address ? address->number : 0;
}

ClusterPort cluster_port_of(api::corev1::ServicePort port) {
  return {static_cast<std::uint16_t>(port.port()), port.protocol().str() == "UDP"};
}

// A machine with a ready endpoint, or else with one that still serves (KEP-1669). A change would
// break connections, so `current` is preferred.
int machine_with_endpoint(const LocalClusterSettings& settings,
                          const std::vector<client::ObjectPtr>& slices, int current) {
  std::set<std::tuple<bool, bool, int>> ranked;
  for (const client::ObjectPtr& slice : slices) {
    for (const auto endpoint : EndpointSlice(slice->root()).endpoints()) {
      const auto state = endpoint.conditions();
      const bool ready = !state.has_ready() || state.ready();
      const std::int64_t machine = settings.number_of_node(endpoint.node_name());
      if (machine < 1 || machine > kMaxMachines || !(ready || state.serving())) continue;
      ranked.emplace(!ready, machine != current, static_cast<int>(machine));
    }
  }
  return ranked.empty() ? std::max(current, 1) : std::get<int>(*ranked.begin());
}

api::NamespacedName service_of_slice(const api::Object& slice) {
  return {slice.key().ns, EndpointSlice(slice.root()).labels()[kServiceNameLabel]};
}

}  // namespace

LoadBalancers::LoadBalancers(Env env, client::Client& client, InitClient& init_client,
                             PortForwarder& forwarder, const LocalClusterSettings& settings,
                             HostAccess access)
    : env_(env),
      client_(client),
      init_client_(init_client),
      forwarder_(forwarder),
      settings_(settings),
      access_(access),
      services_(env, client, client::ref_of<Service>()),
      slices_(env, client, client::ref_of<EndpointSlice>()),
      events_(env, client, "skiff-supervisor"),
      changed_(env.executor) {
  client::TypedInformer<Service>(services_).add_handler(
      [this](const auto& before, const auto& now) {
        if (concerns_balancers(*before) || concerns_balancers(*now)) mark_stale();
      });
  slices_.add_index(kServiceNameLabel, [](const api::Object& slice) {
    return std::vector{service_of_slice(slice).to_string()};
  });
  slices_.add_handler([this](const client::ObjectPtr& before, const client::ObjectPtr& now) {
    const ServicePtr service(services_.get(service_of_slice(now ? *now : *before)));
    if (has_local_policy(*service)) mark_stale();
  });
}

void LoadBalancers::start(TaskGroup& group) {
  services_.start(group);
  events_.start(group);
  group.spawn("load balancers", run(&group));
}

void LoadBalancers::mark_stale() {
  stale_ = true;
  changed_.notify_all();
}

Task<void> LoadBalancers::run(TaskGroup* group) {
  co_await services_.wait_synced();
  for (Backoff backoff(20ms, 10s);;) {
    while (!std::exchange(stale_, false)) co_await changed_.wait();
    const Result<void> synced = co_await sync(group);
    if (synced) {
      backoff.reset();
      continue;
    }
    log::warn("up", "failed to update a load balancer; retrying", {{"error", synced.error()}});
    stale_ = true;
    co_await race(changed_.wait(), env_.clock->sleep_for(backoff.next()));
  }
}

Task<Result<void>> LoadBalancers::sync(TaskGroup* group) {
  std::vector<ServicePtr> services = client::TypedInformer<Service>(services_).list();
  std::erase_if(services, [](const auto& service) { return !concerns_balancers(*service); });
  assign_addresses(services);
  Result<void> result;
  for (const ServicePtr& service : services) {
    Result<void> done;
    if (needs_balancer(*service)) {
      Balancer& balancer = balancers_[service->uid()];
      if (has_local_policy(*service)) slices_.start(*group);
      if (balancer.number != 0) done = route(*service, balancer);
      if (balancer.number != 0 && access_ == HostAccess::loopback) open_ports(*service, balancer);
      report(*service, balancer);
    }
    if (done) done = co_await write_status(service);
    if (!done) result = annotate(done.error(), "Service " + service->key().to_string());
  }
  co_return result;
}

void LoadBalancers::assign_addresses(const std::vector<ServicePtr>& services) {
  std::map<std::string, Balancer> previous = std::exchange(balancers_, {});
  std::vector<std::pair<Service, Balancer*>> eligible;
  std::set<int> used;
  for (const ServicePtr& service : services) {
    if (!needs_balancer(*service)) continue;
    Balancer& balancer = balancers_[service->uid()] = std::move(previous[service->uid()]);
    eligible.emplace_back(*service, &balancer);
    used.insert(balancer.number);
  }
  const auto take = [&](Balancer& balancer, int number) {
    if (number == 0 || !used.insert(number).second) return;
    used.erase(balancer.number);
    balancer = {.number = number, .events = balancer.events};
  };
  for (const auto& [service, balancer] : eligible) {
    if (balancer->number == 0) take(*balancer, recorded_number(service));
  }
  for (const auto& [service, balancer] : eligible) take(*balancer, requested_number(service));
  // The address of a deleted Service is used again as late as possible.
  for (const auto& [service, balancer] : eligible) {
    for (int i = 0; i < ClusterNetwork::kMaxBalancers && balancer->number == 0; ++i) {
      latest_number_ = latest_number_ % ClusterNetwork::kMaxBalancers + 1;
      take(*balancer, latest_number_);
    }
  }
}

Result<void> LoadBalancers::route(Service service, Balancer& balancer) {
  int machine = 1;  // which runs as long as the cluster
  if (has_local_policy(service)) {
    machine = machine_with_endpoint(settings_,
                                    slices_.by_index(kServiceNameLabel, service.key().to_string()),
                                    balancer.machine);
  }
  if (machine == balancer.machine) return {};
  SKIFF_CHECK(init_client_.route_balancer(balancer.number, machine));
  balancer.machine = machine;
  return {};
}

void LoadBalancers::open_ports(Service service, Balancer& balancer) {
  std::set<ClusterPort> taken;
  for (const auto port : service.spec().ports()) {
    if (port.protocol().str() != "SCTP" && has_ipv4_family(service))
      taken.insert(cluster_port_of(port));
  }
  const auto is_port = [](const auto& entry, ClusterPort port) { return entry.first == port; };
  if (std::ranges::equal(balancer.ports, taken, is_port)) return;
  balancer.ports.clear();
  for (const ClusterPort port : taken) balancer.ports[port] = {};
  const std::string address = published_address(balancer).to_string();
  const std::string inside = cluster_network().balancer(balancer.number).to_string();
  constexpr int kTries = 100;
  for (auto& [port, on_host] : balancer.ports) {
    const PortTarget target{PortTarget::Kind::balancer, "", inside, port.number};
    for (int i = 0, n = port.number; !on_host.relay && i < kTries && n <= UINT16_MAX; ++i) {
      const ClusterPort candidate{static_cast<std::uint16_t>(n), port.udp};
      n = next_host_port(n);
      if (i != 0 && !taken.insert(candidate).second) continue;
      auto relay = forwarder_.open_relay(address, candidate, target);
      if (relay) on_host = {candidate.number, std::move(*relay)};
    }
  }
}

void LoadBalancers::report(Service service, Balancer& balancer) {
  const std::int64_t earlier = std::exchange(balancer.events, 0);
  const auto event = [&](Notice notice, const char* type, const char* reason, std::string message) {
    const std::int64_t bit = std::int64_t{1} << static_cast<int>(notice);
    balancer.events |= bit;
    if ((earlier & bit) == 0) events_.event(service, type, reason, std::move(message));
  };
  if (balancer.number == 0) {
    return event(Notice::no_address, "Warning", "SyncLoadBalancerFailed",
                 fmt::format("no address for this load balancer: a local cluster has {} of them",
                             ClusterNetwork::kMaxBalancers));
  }
  if (!service.spec().load_balancer_ip().empty() && requested_number(service) != balancer.number) {
    const bool v6 = !has_ipv4_family(service);
    event(
        Notice::ignored_address, "Warning", "SettingsIgnored",
        fmt::format("spec.loadBalancerIP is ignored: it must be a free address from {} to {}",
                    published_address({.number = 1}, v6).to_string(),
                    published_address({.number = ClusterNetwork::kMaxBalancers}, v6).to_string()));
  }
  std::vector<std::string> moved;
  for (const auto& [port, on_host] : balancer.ports) {
    if (on_host.number == port.number) continue;
    moved.push_back(fmt::format(
        "port {}/{} is {}", port.number, port.udp ? "UDP" : "TCP",
        on_host.relay
            ? "at " + join_host_port(published_address(balancer).to_string(), on_host.number)
            : "closed"));
  }
  if (moved.empty()) return;
  event(Notice::moved_ports, "Normal", "PortMoved",
        "On the host, " + join(moved, ", ") +
            ", because its own number needs root or is in use; sudo skiff up has no such limits");
}

IpAddress LoadBalancers::published_address(const Balancer& balancer, bool v6) const {
  const IpAddress address = cluster_network(v6).balancer(balancer.number);
  return access_ == HostAccess::loopback && !v6 ? wellknown::loopback_form(address) : address;
}

// If any port has another number on the host, the entry of IPv4 lists the host's numbers, in order.
api::Document<api::corev1::LoadBalancerStatus> LoadBalancers::status_of(
    Service service, const Balancer& balancer) const {
  api::Document<api::corev1::LoadBalancerStatus> status;
  if (balancer.number == 0) return status;
  const auto is_moved = [](const auto& one) {
    return one.second.relay && one.second.number != one.first.number;
  };
  for (const auto& family : service.spec().ip_families()) {
    const bool v6 = family == "IPv6";
    const auto entry = status.edit().ingress().add();
    entry.set_ip(published_address(balancer, v6).to_string())
        .set_ip_mode(api::corev1::LoadBalancerIPMode::kVIP);
    if (v6 || std::ranges::none_of(balancer.ports, is_moved)) continue;
    for (const auto port : service.spec().ports()) {
      const auto found = balancer.ports.find(cluster_port_of(port));
      const bool moved = found != balancer.ports.end() && is_moved(*found);
      entry.ports()
          .add()
          .set_port(moved ? found->second.number : port.port())
          .set_protocol(api::corev1::Protocol::Constant{port.protocol().str()});
    }
  }
  return status;
}

Task<Result<void>> LoadBalancers::write_status(ServicePtr service) {
  using wellknown::kLoadBalancerFinalizer;
  const bool balanced = needs_balancer(*service);
  api::Document<api::corev1::LoadBalancerStatus> desired;
  if (balanced) desired = status_of(*service, balancers_[service->uid()]);
  const auto before = service->status().load_balancer().ingress();
  const bool same = before.empty() ? desired->ingress().empty() : desired->ingress() == before;
  const bool has_finalizer = service->has_finalizer(kLoadBalancerFinalizer);
  if (same && has_finalizer == balanced) co_return Result<void>();
  api::Document next(*service);
  next.edit().status().set_load_balancer(std::move(desired));
  const auto finalizers = next.edit().metadata().finalizers();
  if (balanced && !has_finalizer) finalizers.add(kLoadBalancerFinalizer);
  if (!balanced) finalizers.erase_if([](const auto& f) { return f == kLoadBalancerFinalizer; });
  const auto written =
      co_await client::Resource<Service>(client_).update(std::move(next), "status");
  // The informer will report the change that came first.
  if (written || written.error().code == Code::conflict) co_return Result<void>();
  co_return ignore_error(Code::not_found, written);
}

}  // namespace skiff::localcluster

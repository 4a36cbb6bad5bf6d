// The service proxy's sync loop (upstream: kube-proxy).
#include <unistd.h>

#include <algorithm>
#include <set>

#include "healthz.hpp"
#include "nftables/conntrack.hpp"
#include "owner_tracker.hpp"
#include "programming_latency.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/nft_drift.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "sysctls.hpp"
#include "table.hpp"
#include "userspace/userspace_proxy.hpp"

namespace skiff::proxy {

using api::NamespacedName;
using api::Ptr;
using client::TypedInformer;
using corev1::Node;
using corev1::Pod;
using corev1::Service;
using discoveryv1::EndpointSlice;

namespace {

constexpr const char* kZoneLabel = "topology.kubernetes.io/zone";
constexpr const char* kServiceLabel = "kubernetes.io/service-name";
constexpr const char* kSlicesByService = "service-name";  // shared with the DNS server
constexpr Duration kInitialRetry = 1s, kMaxRetry = 1min;
constexpr Duration kSysctlPeriod = 5s, kLinkEventDelay = 1s;

NamespacedName service_of(EndpointSlice slice) {
  return {slice.ns(), slice.labels()[kServiceLabel]};
}

constexpr std::size_t kLargeService = 1000;  // endpoints and frontends
// The memory for one nftables element while it is written, with the kernel's copy.
constexpr std::size_t kBytesPerElement = 1024;

// A change of one slice recomputes its whole Service. The pause after a large one is about ten
// times that work, and at most kube-proxy's default minSyncPeriod.
Duration sync_pause(std::size_t endpoints) {
  return std::min<Duration>(1s,
                            std::chrono::microseconds(40) * static_cast<std::int64_t>(endpoints));
}

std::exception_ptr catch_exception(const std::function<void()>& work) {
  try {
    work();
    return nullptr;
  } catch (...) {
    return std::current_exception();
  }
}

std::vector<Table> tables_for(const Options& options) {
  std::vector<Table> tables;
  const netlink::Ranges& cluster = options.cluster_cidr;
  if (cluster.empty() || cluster.of(false) != nullptr) tables.emplace_back(options, false);
  if (cluster.of(true) != nullptr) tables.emplace_back(options, true);
  return tables;
}

std::set<IpAddress> addresses_of(Node node) {
  std::set<IpAddress> all;
  for (const auto entry : node.status().addresses()) {
    if (const auto ip = IpAddress::parse(entry.address())) all.insert(*ip);
  }
  return all;
}

}  // namespace

struct Proxy::State {
  State(Env e, client::InformerFactory& factory, Options o)
      : env(e),
        options(std::move(o)),
        services(factory),
        slices(factory),
        pods(factory, api::select_by_node(options.node_name)),
        node(factory, api::select_by_name(options.node_name)),
        healthz(e, options.health_address, options.health_port,
                options.userspace ? "userspace" : "nftables"),
        health(e, healthz, options.cluster_cidr.of(true) != nullptr),
        tables(tables_for(options)),
        rules(e, "proxy", "Service rules"),
        latency(e),
        apiserver_connections(e),
        changed(e.executor),
        idle(e.executor) {
    if (!options.userspace) return;
    userspace_proxy = std::make_unique<UserspaceProxy>(e, options.cluster_cidr);
    nodes.emplace(factory);
  }

  Env env;
  Options options;
  TypedInformer<Service> services;
  TypedInformer<EndpointSlice> slices;
  TypedInformer<Pod> pods;   // on this node
  TypedInformer<Node> node;  // only this node
  OwnerTracker owners{env, options, services, slices, pods};
  Healthz healthz;
  HealthPorts health;
  std::vector<Table> tables;  // one per IP family
  nft::OwnedTables rules;
  std::optional<netlink::Conntrack> conntrack;
  ProgrammingLatency latency;
  ApiServerConnections apiserver_connections;
  std::unique_ptr<UserspaceProxy> userspace_proxy;  // used instead of nftables
  std::optional<TypedInformer<Node>> nodes;         // all nodes, for the userspace proxy
  std::set<NamespacedName> dirty_services, dirty_pods;
  // Each with its EndpointSlices. The keys have no namespace.
  std::map<NamespacedName, std::pair<api::Value, std::vector<api::Value>>> local_services;
  std::optional<std::string> zone;  // kept here because a worker thread may be using the tables
  LocalNode local_node;             // likewise
  bool first_sync = true;
  std::size_t large_service_endpoints = 0;  // of the large Services in the last sync
  bool rebuild = true;
  bool working = true;
  Signal changed, idle;
  Statistics statistics;
  std::string failure;
  metrics::Histogram* sync_duration = nullptr;
  metrics::Counter* failures = nullptr;

  void mark_dirty(const NamespacedName& service) {
    if (service.name.empty()) return;
    dirty_services.insert(service);
    changed.notify_all();
  }

  void set_local_node(LocalNode now) {
    if (now == local_node) return;
    local_node = std::move(now);
    for (const Ptr<Service>& service : services.all()) dirty_services.insert(service->key());
    for (const Ptr<Pod>& pod : pods.all()) dirty_pods.insert(pod->key());
    changed.notify_all();
  }

  void record_sync_duration(TimePoint started) const {
    if (sync_duration == nullptr) return;
    sync_duration->observe(std::chrono::duration<double>(env.clock->now() - started).count());
  }

  void update_pods() {
    for (Table& t : tables) t.set_local_node(local_node);
    for (const auto& key : std::exchange(dirty_pods, {})) {
      const Ptr<Pod> pod = pods.get(key);
      const auto add = [&] {
        for (Table& t : tables) t.update_pod(key, *pod);
      };
      if (pod && isolate({"rules", "v1/pods", key.ns, key.name, pod->uid()}, add)) continue;
      for (Table& t : tables) t.update_pod(key, api::absent<Pod>());
    }
  }

  void add_handlers(metrics::Registry* registry) {
    slices.add_index(kSlicesByService, [](EndpointSlice slice) {
      return std::vector<std::string>{service_of(slice).to_string()};
    });
    services.add_handler([this](const Ptr<Service>& before, const Ptr<Service>& now) {
      mark_dirty((now ? now : before)->key());
    });
    slices.add_handler([this](const Ptr<EndpointSlice>& before, const Ptr<EndpointSlice>& now) {
      if (before) mark_dirty(service_of(*before));
      if (now) mark_dirty(service_of(*now));
      if (now) latency.slice_changed(*before, *now);
    });
    pods.add_handler([this](const Ptr<Pod>& before, const Ptr<Pod>& now) {
      dirty_pods.insert((now ? now : before)->key());
      changed.notify_all();
    });
    node.add_handler([this](const Ptr<Node>&, const Ptr<Node>& now) {
      if (!now) return;
      healthz.set_node(*now);
      set_local_node(local_node.with(*now));
      const auto& label = now->labels()[kZoneLabel];
      if (std::exchange(zone, label) == label) return;
      for (const Ptr<Service>& service : services.all()) mark_dirty(service->key());
    });
    if (nodes) {
      nodes->add_handler([this](const Ptr<Node>& before, const Ptr<Node>& now) {
        if (addresses_of(*before) == addresses_of(*now)) return;
        rebuild = true;
        changed.notify_all();
      });
    }
    if (registry == nullptr) return;
    sync_duration = &registry->histogram("kubeproxy_sync_proxy_rules_duration_seconds",
                                         "SyncProxyRules latency in seconds",
                                         {0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128,
                                          0.256, 0.512, 1.024, 2.048, 4.096, 8.192, 16.384});
    failures = &registry->counter("kubeproxy_sync_proxy_rules_nftables_sync_failures_total",
                                  "Cumulative proxy nftables sync failures");
  }

  Task<void> run();
  Task<void> sync_loop();
  Task<void> watch_ruleset();
  Task<void> watch_sysctls();
  Task<void> watch_links();
  Task<void> update_owners();
  Task<void> sync_userspace();
  Task<void> update_services();
  Task<std::size_t> update_service(const NamespacedName* key);
  void report_refusals(Table& table, std::string_view cause) const;
  Task<bool> sync();
  Task<bool> write(Table* table, bool full_sync);
  Task<bool> write_without_largest(Table* table);
  Task<bool> apply(nft::Batch batch, bool full_sync, bool v6);
  Task<void> clear_conntrack(bool v6, std::vector<UdpFrontends> frontends);
  HealthMap health_check_ports() const;
};

Task<void> Proxy::State::watch_ruleset() {
  for (;;) {
    co_await rules.wait_for_check();
    changed.notify_all();
  }
}

Task<void> Proxy::State::watch_sysctls() {
  for (;;) {
    co_await env.clock->sleep_for(kSysctlPeriod);
    if (statistics.rebuilds == 0 || !failure.empty()) continue;
    if (owners.needs_listeners()) co_await update_owners();
    const bool localnet = !tables.front().v6();
    const std::vector<std::string> restored =
        co_await env.blocking->run([localnet] { return apply_sysctls(localnet, false); });
    if (restored.empty()) continue;
    log::warn("proxy", "restored sysctls that were changed externally",
              {{"sysctls", join(restored, ", ")}});
  }
}

Task<void> Proxy::State::update_owners() {
  co_await owners.read_host();
  set_local_node(owners.apply(local_node));
}

// The userspace proxy verifies its link in every sync.
Task<void> Proxy::State::watch_links() {
  const auto monitor = netlink::RouteMonitor::open(env.executor);
  if (!monitor) {
    log::warn("proxy", "failed to watch for link changes", {{"error", monitor.error()}});
    co_return;
  }
  for (;;) {
    co_await (*monitor)->next();
    co_await env.clock->sleep_for(kLinkEventDelay);
    co_await update_owners();
    if (!userspace_proxy) continue;
    rebuild = true;
    changed.notify_all();
  }
}

Task<void> Proxy::State::update_services() {
  for (Table& t : tables) {
    if (zone) t.set_zone(*zone);
    t.set_local_node(local_node);
    t.set_capacity(memory_share(Use::service_rules) / kBytesPerElement / tables.size());
  }
  large_service_endpoints = 0;
  YieldCounter updated_endpoints(kLargeService);
  const std::set<NamespacedName> keys = std::exchange(dirty_services, {});
  for (const NamespacedName& key : keys) {
    const std::size_t endpoints = co_await update_service(&key);
    if (endpoints > kLargeService) large_service_endpoints += endpoints;
    if (updated_endpoints.add(endpoints)) co_await yield();
  }
  first_sync = false;
  for (Table& t : tables) {
    report_refusals(
        t, "the node's memory for Service rules is used up, and no other namespace has more of it");
    for (const NamespacedName& key : t.fitting_again()) dirty_services.insert(key);
  }
}

void Proxy::State::report_refusals(Table& table, std::string_view cause) const {
  for (const NamespacedName& key : table.take_refusals()) {
    const Ptr<Service> service = services.get(key);
    if (!service) continue;
    log::error("proxy", "failed to program a Service: it gets no traffic",
               {{"service", key.to_string()}, {"error", cause}});
    const Activity activity("report", key.ns, key.name, "v1/services", service->uid());
    activity.report("TooManyRules", fmt::format("the Service gets no traffic on {}: {}; use fewer "
                                                "ports, addresses or endpoints",
                                                options.node_name, cause));
  }
}

// Returns the number of endpoints and frontends. Only this task uses the tables, so a large Service
// is computed on a worker thread. The first sync stays on the strand, where a crash is attributed
// to its Service, which can then be quarantined.
Task<std::size_t> Proxy::State::update_service(const NamespacedName* key) {
  if (const auto local = local_services.find(*key); local != local_services.end()) {
    const auto& [own, values] = local->second;
    const std::vector<EndpointSlice> own_slices(values.begin(), values.end());
    for (Table& t : tables) t.update(*key, Service(own), own_slices);
    co_return own_slices.size();
  }
  const Ptr<Service> service = services.get(*key);
  const std::vector<Ptr<EndpointSlice>> service_slices =
      slices.by_index(kSlicesByService, key->to_string());
  std::vector<EndpointSlice> views;
  std::size_t endpoints =
      service->spec().ports().size() * (1 + service->spec().external_ips().size());
  for (const Ptr<EndpointSlice>& slice : service_slices) {
    views.push_back(*slice);
    endpoints += slice->endpoints().size();
  }
  bool added = false;
  if (service) {
    const Activity::View activity{"rules", "v1/services", key->ns, key->name, service->uid()};
    const auto add = [&, view = *service] {
      for (Table& t : tables) t.update(*key, view, views);
    };
    if (endpoints <= kLargeService || first_sync) {
      added = isolate(activity, add);
    } else if (isolate(activity, [] {})) {  // not quarantined
      const std::exception_ptr error =
          co_await env.blocking->run([&add] { return catch_exception(add); });
      added = !error || isolate(activity, [&error] { std::rethrow_exception(error); });
    }
  }
  if (!added) {
    for (Table& t : tables) t.remove(*key);
  }
  co_return std::min(endpoints, tables.front().elements());  // a refusal takes no time
}

// Writes all pending changes in one transaction per IP family. False if the kernel refused one.
Task<bool> Proxy::State::sync() {
  if (owners.take_changed()) co_await update_owners();
  latency.sync_started();
  co_await update_services();
  update_pods();
  const bool full_sync = std::exchange(rebuild, false);
  statistics.service_ports = 0;
  for (const Table& t : tables) {
    statistics.service_ports += t.service_ports();
  }
  bool done = true;
  if (userspace_proxy) {
    co_await sync_userspace();
  } else {
    for (Table& t : tables) {
      bool written = co_await write(&t, full_sync);
      if (!written && full_sync) written = co_await write_without_largest(&t);
      done = written && done;
    }
  }
  healthz.record_sync(done);
  if (!done) co_return false;
  latency.sync_succeeded();
  HealthMap ports = health_check_ports();
  co_await health.sync(std::move(ports), local_node.node_port_ips);
  co_return true;
}

// One Service must not block the others if the kernel has no memory for it.
Task<bool> Proxy::State::write_without_largest(Table* table) {
  std::set<NamespacedName> removed;
  while (const std::optional<NamespacedName> key = table->remove_largest()) {
    removed.insert(*key);
    if (!co_await write(table, true)) continue;
    report_refusals(*table, "the kernel refused the table");
    co_return true;
  }
  (void)table->take_refusals();
  dirty_services.merge(removed);  // they were not the cause
  co_return false;
}

// Applies the tables to the userspace proxy.
Task<void> Proxy::State::sync_userspace() {
  Frontends frontends;
  for (Table& t : tables) {
    (void)t.take_changes();
    (void)t.take_udp_changes();
    t.add_frontends(frontends);
  }
  std::set<IpAddress> others;
  for (const Ptr<Node>& other : nodes->all()) {
    if (other->name() != options.node_name) others.merge(addresses_of(*other));
  }
  const TimePoint started = env.clock->now();
  co_await userspace_proxy->sync(std::move(frontends), std::move(others));
  record_sync_duration(started);
}

// An endpoint has an address in each family, and counts once.
HealthMap Proxy::State::health_check_ports() const {
  HealthMap all;
  for (const Table& t : tables) {
    for (const auto& [key, seen] : t.health()) {
      Health& known = all.try_emplace(key, seen).first->second;
      known.endpoints = std::max(known.endpoints, seen.endpoints);
    }
  }
  return all;
}

Task<bool> Proxy::State::write(Table* table, bool full_sync) {
  const nft::IpHeader ip = nft::ip_header(table->v6());
  nft::Batch batch(ip.family, options.table);
  if (full_sync) write_base_rules(batch, options, ip);
  std::function<void()> add_changes = [table, full_sync, &batch] {
    (full_sync ? table->take_everything() : table->take_changes()).write(batch);
  };
  if (table->elements() > 4 * kLargeService) {
    co_await env.blocking->run(std::move(add_changes));
  } else {
    add_changes();
  }
  if (!batch.empty()) {
    const auto started = env.clock->now();
    const bool done = co_await apply(std::move(batch), full_sync, ip.v6);
    record_sync_duration(started);
    if (!done) co_return false;
  }
  auto udp = table->take_udp_changes();
  if (!udp.empty()) co_await clear_conntrack(ip.v6, std::move(udp));
  if (table->apiserver()) co_await apiserver_connections.sync(*table->apiserver());
  co_return true;
}

Task<bool> Proxy::State::apply(nft::Batch batch, bool full_sync, bool v6) {
  const bool localnet = full_sync && !v6;
  const std::int64_t entries = conntrack_entries(options, ::sysconf(_SC_NPROCESSORS_ONLN));
  auto work = [&] {
    auto done = rules.apply(std::move(batch), nft::commit_in_parts);
    if (done && full_sync) apply_sysctls(localnet, true);
    if (done && full_sync) configure_conntrack(entries);
    // The rule that guards 127.0.0.0/8 may be missing until a rebuild succeeds.
    if (!done && localnet) (void)sys::restore_host_sysctl(sys::kRouteLocalnet);
    return done;
  };
  auto done = co_await env.blocking->run(std::move(work));
  if (done) {
    if (full_sync) ++statistics.rebuilds;
    statistics.last_bytes = *done;
    if (!failure.empty()) log::info("proxy", "Service rule sync recovered");
    failure.clear();
    co_return true;
  }
  if (failures != nullptr) failures->add();
  // An incremental change fails if another program flushed the table, which a rebuild repairs.
  const auto level = full_sync ? log::Level::error : log::Level::warn;
  if (failure != done.error().message && log::enabled(level)) {
    log::write(level, "proxy", "failed to sync Service rules", {{"error", done.error()}});
  }
  failure = done.error().message;
  rebuild = true;
  co_return false;
}

Task<void> Proxy::State::clear_conntrack(bool v6, std::vector<UdpFrontends> frontends) {
  auto done = co_await env.blocking->run([&]() -> Result<std::size_t> {
    if (!conntrack) {
      SKIFF_TRY(conntrack, netlink::Conntrack::open());
    }
    return delete_stale(*conntrack, v6, frontends);
  });
  // Without ctnetlink, stale flows expire by their timeout.
  if (!done)
    log::debug("proxy", "failed to delete stale UDP conntrack entries", {{"error", done.error()}});
}

Task<void> Proxy::State::run() {
  std::exception_ptr stopped;
  try {
    co_await sync_loop();
  } catch (...) {
    stopped = std::current_exception();
  }
  // Cancellation waits until the ports are closed.
  co_await ignore_cancellation();
  co_await health.stop();
  co_await healthz.stop();
  if (userspace_proxy) co_await userspace_proxy->stop();
  std::rethrow_exception(stopped);
}

Task<void> Proxy::State::sync_loop() {
  healthz.listen();
  co_await services.wait_synced();
  co_await slices.wait_synced();
  co_await pods.wait_synced();
  if (userspace_proxy) {
    co_await nodes->wait_synced();
    co_await env.blocking->run(
        [this] { (void)nft::delete_ip_tables(options.table); });  // of an earlier run
  }
  for (const Ptr<Service>& service : services.all()) dirty_services.insert(service->key());
  Backoff backoff(kInitialRetry, kMaxRetry);
  bool first_failure = true;
  for (;;) {
    if (dirty_services.empty() && dirty_pods.empty() && !rebuild && !rules.check_due()) {
      working = false;
      idle.notify_all();
      co_await changed.wait();
      working = true;
    }
    co_await yield();  // so that pending events join the same transaction
    if (co_await rules.was_changed(rebuild)) rebuild = true;
    if (co_await sync()) {
      backoff.reset();
      first_failure = true;
      if (large_service_endpoints > 0)
        co_await env.clock->sleep_for(sync_pause(large_service_endpoints));
      continue;
    }
    // A rejected change means that the table was modified externally (flushed), so rebuild
    // immediately. Back off only if the rebuild fails too.
    if (std::exchange(first_failure, false)) continue;
    working = false;
    idle.notify_all();
    co_await env.clock->sleep_for(backoff.next());
    working = true;
  }
}

Proxy::Proxy(Env env, client::InformerFactory& informers, Options options)
    : state_(std::make_unique<State>(env, informers, std::move(options))) {
  state_->add_handlers(env.metrics);
}

Proxy::~Proxy() = default;

void Proxy::start(TaskGroup& group) {
  group.spawn("proxy", state_->run());
  group.spawn("proxy link watcher", state_->watch_links());
  if (state_->options.userspace) return;
  group.spawn("proxy ruleset watcher", state_->watch_ruleset());
  group.spawn("proxy sysctl watcher", state_->watch_sysctls());
}

void Proxy::set_apiserver_aliases(std::map<IpAddress, IpAddress> aliases) {
  LocalNode next = state_->local_node;
  next.apiserver_aliases = std::move(aliases);
  state_->set_local_node(std::move(next));
}

void Proxy::set_local_service(const std::string& name, api::Value service,
                              std::vector<api::Value> slices) {
  const NamespacedName key{"", name};
  state_->local_services.erase(key);
  if (!service.is_null()) state_->local_services[key] = {std::move(service), std::move(slices)};
  state_->mark_dirty(key);
}

bool Proxy::is_idle() const noexcept {
  return !state_->working && state_->dirty_services.empty() && state_->dirty_pods.empty();
}

Task<void> Proxy::wait_idle() {
  co_await yield();
  while (!is_idle()) co_await state_->idle.wait();
}

const Statistics& Proxy::statistics() const noexcept { return state_->statistics; }
const std::string& Proxy::failure() const noexcept { return state_->failure; }

}  // namespace skiff::proxy

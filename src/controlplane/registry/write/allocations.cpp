#include "write/allocations.hpp"

#include <set>

#include "skiff/api/views/networking.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"
#include "write/quota_reservation.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kPrefix = "/skiff/allocations/";
constexpr Duration kFirstRepairDelay = 1min;
constexpr Duration kRepairPeriod = 1h;
// Far longer than the time between writing a key and its Service, even with clock skew.
constexpr Duration kMinLeakAge = 15min;

store::Author author() {
  static const store::Author name = std::make_shared<const std::string>("system:apiserver");
  return name;
}

store::Op reserve_op(const Core& core, const std::string& name, const std::string& owner) {
  const Value value = Value::object({{"owner", owner}, {"time", core.now()}});
  store::Op op;
  op.key = std::string(kPrefix) + name;
  op.value = api::to_json(value);
  op.expect = 0;
  op.author = author();
  return op;
}

store::Op release_op(std::string_view key, std::optional<Revision> expect) {
  store::Op op;
  op.type = store::Op::Type::erase;
  op.key = key;
  op.expect = expect;
  op.author = author();
  return op;
}

void rebuild_allocator(Core& core) {
  auto rebuilt = ServiceAllocator::make(*core.env.random, core.options.service_cidr,
                                        core.options.node_port_min, core.options.node_port_max);
  if (rebuilt) core.services = std::move(*rebuilt);
  adopt_ranges(core);
  adopt_services(core);
}

}  // namespace

Task<Result<void>> take_allocations(Core* core, std::vector<std::string> taken, std::string owner) {
  if (!core->options.shared) co_return Result<void>();
  std::vector<store::Op> ops;
  for (const std::string& name : taken) ops.push_back(reserve_op(*core, name, owner));
  const auto results = co_await core->store.commit(std::move(ops));
  std::vector<std::string> reserved;
  Result<void> result;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i]) {
      reserved.push_back(std::move(taken[i]));
    } else {
      result = results[i].error();
    }
  }
  if (!result && !reserved.empty()) co_await drop_allocations(core, std::move(reserved));
  co_return result;
}

void record_taken(Core& core, const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    if (!core.store.get(std::string(kPrefix) + name)) continue;
    const std::size_t slash = name.find('/');
    const std::string value = name.substr(slash + 1);
    if (name.starts_with("port/")) {
      (void)core.services.claim_port(std::atoi(value.c_str()));
    } else {
      (void)core.services.claim_ip(value);
    }
  }
}

Task<void> drop_allocations(Core* core, std::vector<std::string> names) {
  if (!core->options.shared) co_return;
  std::vector<store::Op> ops;
  for (const std::string& name : names) {
    ops.push_back(release_op(std::string(kPrefix) + name, std::nullopt));
  }
  // The repair loop handles allocations that cannot be released now.
  if (!ops.empty()) co_await core->store.commit(std::move(ops));
}

Task<Result<void>> erase_items(Core* core, std::vector<ItemPtr> items) {
  if (items.empty()) co_return Result<void>();
  std::vector<store::Op> ops;
  for (const ItemPtr& item : items) ops.push_back(release_op(item->key, item->modified));
  const auto results = co_await core->store.commit(std::move(ops));
  for (const Result<ItemPtr>& result : results) {
    if (!result && result.error().code != Code::not_found) co_return result.error();
  }
  co_return Result<void>();
}

Task<void> adopt_allocations(Core* core) {
  std::vector<store::Op> ops;
  for (const ItemPtr& item : core->all("", "services", "")) {
    const std::string owner(keys::tail(item->key));
    for (const std::string& name : services::allocations(object_of(item)->root())) {
      if (core->store.get(std::string(kPrefix) + name)) continue;
      ops.push_back(reserve_op(*core, name, owner));
    }
  }
  if (!ops.empty()) co_await core->store.commit(std::move(ops));
}

namespace {

constexpr std::string_view kGroup = "networking.k8s.io";

// Returns true if the address is reserved for something other than a Service. Services allocate
// their own.
bool is_reserved_manually(const store::Item& address) {
  return !scan::equals(
      scan::find(address.value, {"metadata", "labels", "ipaddress.kubernetes.io/managed-by"}),
      "ipallocator.k8s.io");
}

void load_service_cidrs(Core& core) {
  std::vector<std::string> cidrs;
  for (const ItemPtr& item : core.all(kGroup, "servicecidrs", "")) {
    const ObjectPtr range = object_of(item);
    if (range->deleting()) continue;  // do not allocate from a terminating range
    for (const std::string& cidr : api::networkingv1::ServiceCIDR(range->root()).spec().cidrs())
      cidrs.push_back(cidr);
  }
  core.services.set_ranges(cidrs);
}

}  // namespace

void adopt_ranges(Core& core) {
  load_service_cidrs(core);
  for (const ItemPtr& item : core.all(kGroup, "ipaddresses", "")) {
    if (is_reserved_manually(*item)) core.services.set_reserved(keys::name_of(item->key), true);
  }
}

void adopt_services(Core& core) {
  for (const ItemPtr& item : core.all("", "services", "")) {
    services::adopt(core, object_of(item)->root());
  }
}

Task<void> watch_ranges(Core* core) {
  for (;;) {
    store::WatchOptions options;
    options.range = store::Range::prefix(keys::of(kGroup, "servicecidrs", "", ""));
    auto watch = core->store.watch(std::move(options));
    if (!watch) co_return;
    for (;;) {
      load_service_cidrs(*core);
      adopt_services(*core);  // a new range may cover the addresses of a terminating one
      const auto events = co_await (*watch)->next();
      if (!events && events.error().code == Code::expired) break;
      if (!events) co_return;  // the store was closed
    }
  }
}

Task<void> watch_addresses(Core* core) {
  for (bool missed_events = false;; missed_events = true) {
    store::WatchOptions options;
    options.range = store::Range::prefix(keys::of(kGroup, "ipaddresses", "", ""));
    auto watch = core->store.watch(std::move(options));
    if (!watch) co_return;
    if (missed_events) rebuild_allocator(*core);
    for (;;) {
      const auto events = co_await (*watch)->next();
      if (!events && events.error().code == Code::expired) break;
      if (!events) co_return;
      for (const store::Event& e : *events) {
        const store::ItemPtr& item = e.type == store::Event::Type::put ? e.item : e.previous;
        if (!item || !is_reserved_manually(*item)) continue;
        core->services.set_reserved(keys::name_of(item->key), e.type == store::Event::Type::put);
      }
    }
  }
}

Task<void> watch_services(Core* core) {
  for (;;) {
    store::WatchOptions options;
    options.range = store::Range::prefix(keys::of("", "services", "", ""));
    auto watch = core->store.watch(std::move(options));
    if (!watch) co_return;
    rebuild_allocator(*core);
    for (;;) {
      const auto events = co_await (*watch)->next();
      if (!events && events.error().code == Code::expired) break;
      if (!events) co_return;  // the store was closed
      for (const store::Event& e : *events) {
        if (e.previous) services::release_allocations(*core, object_of(e.previous)->root());
        if (e.type == store::Event::Type::put) services::adopt(*core, object_of(e.item)->root());
      }
    }
  }
}

namespace {

std::vector<ItemPtr> leaked_allocations(const Core& core) {
  std::set<std::string> used;
  for (const ItemPtr& item : core.all("", "services", "")) {
    for (std::string& name : services::allocations(object_of(item)->root())) {
      used.insert(std::move(name));
    }
  }
  std::vector<ItemPtr> items = core.store.range(store::Range::prefix(kPrefix)).value().items;
  const WallTime now = core.env.clock->wall();
  std::erase_if(items, [&](const ItemPtr& item) {
    if (used.contains(item->key.substr(kPrefix.size()))) return true;
    const auto document = api::parse_json(item->value);
    const auto since = parse_time(document ? (*document)["time"].as_string() : "");
    return since && now - *since <= kMinLeakAge;
  });
  return items;
}

}  // namespace

Task<void> repair_allocations(Core* core) {
  for (Duration delay = kFirstRepairDelay;; delay = kRepairPeriod) {
    const Revision revision_before_delay = core->store.revision();
    co_await core->env.clock->sleep_for(delay);
    // In an outdated copy, an allocation may lack its Service.
    if (!co_await core->barrier.wait()) continue;
    std::vector<ItemPtr> leaked = leaked_allocations(*core);
    const store::Page quota = core->store.range(store::Range::prefix(kQuotaReservations)).value();
    for (const ItemPtr& item : quota.items) {
      if (item->modified <= revision_before_delay) leaked.push_back(item);
    }
    const std::size_t count = leaked.size();
    const Result<void> erased = co_await erase_items(core, std::move(leaked));
    if (erased && count > 0) {
      log::info("registry", "released unused Service IPs, node ports and quota reservations",
                {{"count", count}});
    }
  }
}

}  // namespace skiff::registry

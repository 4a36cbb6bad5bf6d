#include "core/service_allocator.hpp"

#include <algorithm>

#include "skiff/api/views/core.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

using asio::ip::address;

constexpr std::string_view kAddressManagerLabel = "ipaddress.kubernetes.io/managed-by";
constexpr CounterFamily kIpCounters{"cluster-ips", 256};
constexpr CounterFamily kPortCounters{"node-ports", 64};  // a transaction may need all of them

void add_once(Dependencies& write, store::Increment increment) {
  if (std::ranges::count(write.increments, increment.key, &store::Increment::key) == 0) {
    write.increments.push_back(std::move(increment));
  }
}

std::string ip_address_key(const address& ip) {
  return keys::of("networking.k8s.io", "ipaddresses", "", ip.to_string());
}

std::optional<address> parse_address(std::string_view text) {
  boost::system::error_code error;
  const address parsed = asio::ip::make_address(std::string(text), error);
  if (error) return std::nullopt;
  return parsed;
}

std::array<std::uint8_t, 16> bytes_of(const address& a) {
  std::array<std::uint8_t, 16> out{};
  if (a.is_v4()) {
    const auto v4 = a.to_v4().to_bytes();
    std::copy(v4.begin(), v4.end(), out.begin());
  } else {
    const auto v6 = a.to_v6().to_bytes();
    std::copy(v6.begin(), v6.end(), out.begin());
  }
  return out;
}

std::size_t address_bytes(IpFamily family) { return family == IpFamily::v4 ? 4 : 16; }

// Offsets [0, band) are reserved for static assignment while higher ones are free.
std::uint64_t static_band(std::uint64_t size, std::uint64_t lowest, std::uint64_t highest,
                          std::uint64_t divisor) {
  if (size < lowest) return 0;
  return std::min(std::max(size / divisor, lowest), highest);
}

// Returns a random free one of the values at the offsets [from, to). It avoids those in `chosen`,
// or else takes the oldest of them, and moves its result to the end of that list.
template <class T>
std::optional<T> choose_free(Random& random, std::uint64_t from, std::uint64_t to,
                             const auto& value_at, const auto& is_free, std::deque<T>& chosen) {
  constexpr std::size_t kMaxChosen = 512;
  if (from >= to) return std::nullopt;
  const std::uint64_t start = random.below(to - from);
  std::optional<T> out;
  auto oldest = chosen.end();
  for (std::uint64_t i = 0; i < to - from && !out; ++i) {
    const T value = value_at(from + (start + i) % (to - from));
    if (!is_free(value)) continue;
    const auto at = std::ranges::find(chosen, value);
    if (at == chosen.end()) out = value;
    oldest = std::min(oldest, at);
  }
  if (!out) {
    if (oldest == chosen.end()) return std::nullopt;
    out = *oldest;
    chosen.erase(oldest);
  }
  if (chosen.size() == kMaxChosen) chosen.pop_front();
  chosen.push_back(*out);
  return out;
}

}  // namespace

std::string_view name_of(IpFamily family) noexcept {
  return family == IpFamily::v4 ? "IPv4" : "IPv6";
}

std::optional<IpFamily> family_of(std::string_view text) {
  const auto parsed = parse_address(text);
  if (!parsed) return std::nullopt;
  return parsed->is_v4() ? IpFamily::v4 : IpFamily::v6;
}

Result<ServiceAllocator::Pool> ServiceAllocator::parse_pool(std::string_view cidr) {
  const auto slash = cidr.find('/');
  const auto parsed = parse_address(cidr.substr(0, slash));
  int bits = -1;
  if (slash != std::string_view::npos) {
    bits = parse_integer<int>(cidr.substr(slash + 1)).value_or(-1);
  }
  const int limit = parsed && parsed->is_v4() ? 32 : 128;
  if (!parsed || bits < 0 || bits > limit - 2) {
    return invalid("service CIDR \"" + std::string(cidr) +
                   "\" is not a range of at least four addresses, such as 10.96.0.0/16");
  }
  Pool pool;
  pool.family = parsed->is_v4() ? IpFamily::v4 : IpFamily::v6;
  pool.base = bytes_of(*parsed);
  for (int bit = bits; bit < limit; ++bit) {  // host bits to zero
    pool.base[static_cast<std::size_t>(bit / 8)] &=
        static_cast<std::uint8_t>(~(0x80U >> (bit % 8)));
  }
  pool.size = std::uint64_t{1} << std::min(limit - bits, 32);
  pool.cidr = fmt::format("{}/{}", address_at(pool, 0).to_string(), bits);
  return pool;
}

Result<ServiceAllocator> ServiceAllocator::make(store::Store& store, Random& random,
                                                std::string_view cidrs, int port_min,
                                                int port_max) {
  ServiceAllocator out;
  out.store_ = &store;
  out.random_ = &random;
  out.port_min_ = port_min;
  out.port_max_ = port_max;
  while (true) {
    const auto comma = cidrs.find(',');
    SKIFF_TRY(Pool pool, parse_pool(cidrs.substr(0, comma)));
    if (!out.cidr(pool.family).empty()) {
      return invalid("two service CIDRs of the same address family");
    }
    out.families_.push_back(pool.family);
    out.pools_.push_back(std::move(pool));
    if (comma == std::string_view::npos) break;
    cidrs.remove_prefix(comma + 1);
  }
  return out;
}

std::string_view ServiceAllocator::cidr(IpFamily family) const {
  for (const Pool& p : pools_) {
    if (p.family == family) return p.cidr;
  }
  return {};
}

address ServiceAllocator::address_at(const Pool& pool, std::uint64_t offset) {
  auto bytes = pool.base;
  for (std::size_t i = address_bytes(pool.family); i-- > 0 && offset != 0; offset >>= 8U) {
    const unsigned sum = bytes[i] + static_cast<unsigned>(offset & 0xFFU);
    bytes[i] = static_cast<std::uint8_t>(sum);
    offset += (sum >> 8U) << 8U;  // carry into the next byte
  }
  if (pool.family == IpFamily::v4) {
    return asio::ip::address_v4({bytes[0], bytes[1], bytes[2], bytes[3]});
  }
  return asio::ip::address_v6(bytes);
}

std::string ServiceAllocator::first_ip() const { return address_at(pools_.front(), 1).to_string(); }

void ServiceAllocator::record(const ItemPtr& service, bool used) {
  using api::corev1::ServiceType;
  const auto update = [used](auto& set, const auto& value) {
    if (used) {
      set.insert(value);
    } else {
      set.extract(value);
    }
  };
  const ObjectPtr object = object_of(service);
  const auto spec = api::corev1::Service(object->root()).spec();
  if (spec.type() == ServiceType::kExternalName) return;
  for (const auto& text : spec.cluster_ips()) {
    if (const auto ip = parse_address(text)) update(addresses_, *ip);
  }
  if (spec.type() != ServiceType::kNodePort && spec.type() != ServiceType::kLoadBalancer) return;
  for (const auto port : spec.ports()) update(ports_, static_cast<int>(port.node_port()));
  update(ports_, static_cast<int>(spec.health_check_node_port()));
}

// Brings the sets to the store's revision. Without `services_`, as after an exception, they are
// loaded again.
Result<void> ServiceAllocator::refresh() {
  std::unique_ptr<store::Watch> watch = std::move(services_);
  if (const auto events = watch ? watch->poll() : unavailable("not loaded")) {
    for (const store::Event& event : *events) {
      if (event.previous) record(event.previous, false);
      if (event.type == store::Event::Type::put) record(event.item, true);
    }
  } else {
    const store::Range range = store::Range::prefix(keys::of("", "services", "", ""));
    SKIFF_TRY(const store::Page page, store_->range(range));
    SKIFF_TRY(watch, store_->watch({.range = range, .max_pending = 1000}));
    addresses_.clear();
    ports_.clear();
    for (const ItemPtr& service : page.items) record(service, true);
  }
  services_ = std::move(watch);
  return {};
}

std::vector<ServiceAllocator::Pool> ServiceAllocator::pools_of(IpFamily family) const {
  std::vector<Pool> pools = pools_;
  const std::string prefix = keys::of("networking.k8s.io", "servicecidrs", "", "");
  const store::Page page = store_->range(store::Range::prefix(prefix)).value();
  for (const ItemPtr& item : page.items) {
    const ObjectPtr range = object_of(item);
    if (range->deleting()) continue;
    for (const auto& cidr : api::networkingv1::ServiceCIDR(range->root()).spec().cidrs()) {
      if (Result<Pool> pool = parse_pool(cidr)) pools.push_back(std::move(*pool));
    }
  }
  std::erase_if(pools, [&](const Pool& pool) { return pool.family != family; });
  return pools;
}

// An IPAddress reserves its address, unless it only mirrors a Service.
bool ServiceAllocator::is_free(const address& ip) const {
  if (addresses_.contains(ip)) return false;
  const Result<ItemPtr> item = store_->get(ip_address_key(ip));
  if (!item) return true;
  const ObjectPtr object = object_of(*item);
  const auto labels = api::networkingv1::IPAddress(object->root()).metadata().labels();
  return labels[kAddressManagerLabel] == "ipallocator.k8s.io";
}

Result<address> ServiceAllocator::choose_ip(IpFamily family) {
  for (const Pool& pool : pools_of(family)) {
    const std::uint64_t first = 1;
    const std::uint64_t low = std::clamp(static_band(pool.size, 16, 256, 16), first, pool.end());
    for (const auto& [from, to] : {std::pair(low, pool.end()), std::pair(first, low)}) {
      const auto ip = choose_free(
          *random_, from, to, [&](std::uint64_t offset) { return address_at(pool, offset); },
          [&](const address& a) { return is_free(a); }, chosen_addresses_);
      if (ip) return *ip;
    }
  }
  return unavailable("range is full");
}

Result<address> ServiceAllocator::check_ip(const std::string& text) const {
  const std::optional<address> ip = parse_address(text);
  if (!ip) return invalid("must be a valid IP address");
  const IpFamily family = ip->is_v4() ? IpFamily::v4 : IpFamily::v6;
  for (const Pool& pool : pools_of(family)) {
    if (*ip < address_at(pool, 1) || *ip > address_at(pool, pool.end() - 1)) continue;
    if (!is_free(*ip)) return Error{Code::already_exists, "provided IP is already allocated"};
    return *ip;
  }
  return invalid(
      fmt::format("the provided IP ({}) is not in the valid range. The range of valid IPs is {}",
                  text, cidr(family)));
}

Result<std::string> ServiceAllocator::take_ip(const std::string& requested, IpFamily family,
                                              Dependencies& write) {
  SKIFF_CHECK(refresh());
  SKIFF_TRY(const address ip, requested.empty() ? choose_ip(family) : check_ip(requested));
  add_once(write, kIpCounters.read(*store_, store::checksum(ip.to_string())));
  // The address may be reserved by hand before the commit.
  if (const std::string key = ip_address_key(ip); !store_->get(key)) {
    write.guards.push_back({store::Range::key(key), 0});
  }
  return write.cluster_ips.emplace_back(requested.empty() ? ip.to_string() : requested);
}

Result<int> ServiceAllocator::choose_port(const std::set<int>& own) {
  const std::uint64_t first = 0, count = static_cast<std::uint64_t>(port_max_ - port_min_) + 1;
  const std::uint64_t low = static_band(count, 16, 128, 32);
  for (const auto& [from, to] : {std::pair(low, count), std::pair(first, low)}) {
    const auto port = choose_free(
        *random_, from, to,
        [&](std::uint64_t offset) { return port_min_ + static_cast<int>(offset); },
        [&](int p) { return !ports_.contains(p) && !own.contains(p); }, chosen_ports_);
    if (port) return *port;
  }
  return unavailable("range is full");
}

Result<int> ServiceAllocator::take_port(int requested, const std::set<int>& own,
                                        Dependencies& write) {
  SKIFF_CHECK(refresh());
  SKIFF_TRY(const int port, requested == 0 ? choose_port(own) : Result<int>(requested));
  if (port < port_min_ || port > port_max_) {
    return invalid(
        fmt::format("provided port is not in the valid range. The range of valid ports is {}-{}",
                    port_min_, port_max_));
  }
  if (ports_.contains(port) || own.contains(port)) {
    return Error{Code::already_exists, "provided port is already allocated"};
  }
  add_once(write, kPortCounters.read(*store_, static_cast<std::uint64_t>(port)));
  return write.node_ports.emplace_back(port);
}

bool ServiceAllocator::take_again(const Dependencies& earlier, Dependencies& write) {
  const auto takes_ip = [&](const std::string& ip) {
    return take_ip(ip, *family_of(ip), write).has_value();
  };
  const auto takes_port = [&](int port) { return take_port(port, {}, write).has_value(); };
  return std::ranges::all_of(earlier.cluster_ips, takes_ip) &&
         std::ranges::all_of(earlier.node_ports, takes_port);
}

}  // namespace skiff::registry

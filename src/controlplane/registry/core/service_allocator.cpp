#include "core/service_allocator.hpp"

#include <algorithm>
#include <boost/asio/ip/address.hpp>

#include "skiff/lib/base/text.hpp"

namespace skiff::registry {
namespace {

using asio::ip::address;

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
    return Error{Code::invalid,
                 "service CIDR \"" + std::string(cidr) +
                     "\" is not a range of at least four addresses, such as 10.96.0.0/16"};
  }
  Pool pool;
  pool.family = parsed->is_v4() ? IpFamily::v4 : IpFamily::v6;
  pool.base = bytes_of(*parsed);
  for (int bit = bits; bit < limit; ++bit) {  // host bits to zero
    pool.base[static_cast<std::size_t>(bit / 8)] &=
        static_cast<std::uint8_t>(~(0x80U >> (bit % 8)));
  }
  pool.size = std::uint64_t{1} << std::min(limit - bits, 32);
  pool.cidr = address_at(pool, 0) + "/" + std::to_string(bits);
  return pool;
}

Result<ServiceAllocator> ServiceAllocator::make(Random& random, std::string_view cidrs,
                                                int port_min, int port_max) {
  ServiceAllocator out;
  out.random_ = &random;
  out.port_min_ = port_min;
  out.port_max_ = port_max;
  while (true) {
    const auto comma = cidrs.find(',');
    SKIFF_TRY(Pool pool, parse_pool(cidrs.substr(0, comma)));
    if (out.pool(pool.family)) {
      return Error{Code::invalid, "two service CIDRs of the same address family"};
    }
    out.families_.push_back(pool.family);
    out.pools_.push_back(std::move(pool));
    if (comma == std::string_view::npos) break;
    cidrs.remove_prefix(comma + 1);
  }
  out.configured_pools_ = out.pools_.size();
  return out;
}

void ServiceAllocator::set_ranges(const std::vector<std::string>& cidrs) {
  std::vector<Pool> pools(pools_.begin(),
                          pools_.begin() + static_cast<std::ptrdiff_t>(configured_pools_));
  for (const std::string& cidr : cidrs) {
    auto fresh = parse_pool(cidr);
    if (!fresh) continue;
    const auto same = [&](const Pool& p) { return p.cidr == fresh->cidr; };
    if (std::any_of(pools.begin(), pools.end(), same)) continue;
    const auto known = std::find_if(pools_.begin(), pools_.end(), same);
    if (known != pools_.end()) {
      pools.push_back(*known);  // a copy, because a later range may overlap it
      continue;
    }
    for (const Pool& other : pools_) {
      for (const std::uint64_t offset : other.used) {
        const auto here = offset_of(*fresh, address_at(other, offset));
        if (here) fresh->used.insert(*here);
      }
    }
    pools.push_back(std::move(*fresh));
  }
  pools_ = std::move(pools);
}

void ServiceAllocator::set_reserved(std::string_view address, bool reserved) {
  if (reserved) {
    reserved_.emplace(address);
  } else if (const auto known = reserved_.find(address); known != reserved_.end()) {
    reserved_.erase(known);
  }
}

void ServiceAllocator::set_used(std::string_view address, bool taken) {
  for (Pool& p : pools_) {
    const auto offset = offset_of(p, address);
    if (!offset) continue;
    if (taken) {
      p.used.insert(*offset);
    } else {
      p.used.erase(*offset);
    }
  }
}

ServiceAllocator::Pool* ServiceAllocator::pool(IpFamily family) {
  for (Pool& p : pools_) {
    if (p.family == family) return &p;
  }
  return nullptr;
}

std::string_view ServiceAllocator::cidr(IpFamily family) const {
  for (const Pool& p : pools_) {
    if (p.family == family) return p.cidr;
  }
  return {};
}

std::string ServiceAllocator::address_at(const Pool& pool, std::uint64_t offset) {
  auto bytes = pool.base;
  for (std::size_t i = address_bytes(pool.family); i-- > 0 && offset != 0; offset >>= 8U) {
    const unsigned sum = bytes[i] + static_cast<unsigned>(offset & 0xFFU);
    bytes[i] = static_cast<std::uint8_t>(sum);
    offset += (sum >> 8U) << 8U;  // carry into the next byte
  }
  if (pool.family == IpFamily::v4) {
    return asio::ip::address_v4({bytes[0], bytes[1], bytes[2], bytes[3]}).to_string();
  }
  return asio::ip::address_v6(bytes).to_string();
}

std::optional<std::uint64_t> ServiceAllocator::offset_of(const Pool& pool, std::string_view text) {
  const auto parsed = parse_address(text);
  if (!parsed || parsed->is_v4() != (pool.family == IpFamily::v4)) return std::nullopt;
  const auto bytes = bytes_of(*parsed);
  const std::size_t n = address_bytes(pool.family);
  __extension__ typedef unsigned __int128 Wide;
  Wide value = 0;
  Wide base = 0;
  for (std::size_t i = 0; i < n; ++i) {
    value = value << 8U | bytes[i];
    base = base << 8U | pool.base[i];
  }
  if (value < base || value - base >= pool.size) return std::nullopt;
  return static_cast<std::uint64_t>(value - base);
}

// The first address names the network; IPv4's last one is its broadcast address.
std::optional<std::string> ServiceAllocator::choose(const Pool& p) const {
  const std::uint64_t first = 1;
  const std::uint64_t end = p.family == IpFamily::v4 ? p.size - 1 : p.size;
  const std::uint64_t low = std::clamp(static_band(p.size, 16, 256, 16), first, end);
  for (const auto& [from, to] : {std::pair(low, end), std::pair(first, low)}) {
    if (from >= to) continue;
    const std::uint64_t start = random_->below(to - from);
    for (std::uint64_t i = 0; i < to - from; ++i) {
      if (p.used.size() >= end - first) return std::nullopt;
      const std::uint64_t offset = from + (start + i) % (to - from);
      if (p.used.contains(offset)) continue;
      std::string address = address_at(p, offset);
      if (!reserved_.contains(address)) return address;
    }
  }
  return std::nullopt;
}

Result<std::string> ServiceAllocator::allocate_next_ip(IpFamily family) {
  if (!pool(family)) {
    return Error{Code::unavailable, "no service address range of family " +
                                        std::string(name_of(family)) + " is configured"};
  }
  for (const Pool& p : pools_) {
    if (p.family != family) continue;
    if (auto address = choose(p)) {
      set_used(*address, true);
      return std::move(*address);
    }
  }
  return Error{Code::unavailable, "range is full"};
}

Result<std::uint64_t> ServiceAllocator::usable_offset(const Pool& p, std::string_view address) {
  const auto offset = offset_of(p, address);
  const bool usable = offset && *offset != 0 && (p.family == IpFamily::v6 || *offset != p.size - 1);
  if (usable) return *offset;
  return Error{Code::invalid, "the provided IP (" + std::string(address) +
                                  ") is not in the valid range. The range of valid IPs is " +
                                  p.cidr};
}

Result<void> ServiceAllocator::claim_ip(std::string_view text) {
  const auto family = family_of(text);
  if (!family) return Error{Code::invalid, "must be a valid IP address"};
  Result<void> rejection = Error{Code::invalid, "the provided IP (" + std::string(text) +
                                                    ") is not in the valid range. The range of "
                                                    "valid IPs is "};
  bool first = true;
  for (const Pool& p : pools_) {
    if (p.family != *family) continue;
    const auto offset = usable_offset(p, text);
    if (offset) {
      if (p.used.contains(*offset) || reserved_.contains(text)) {
        return Error{Code::already_exists, "provided IP is already allocated"};
      }
      set_used(text, true);
      return {};
    }
    if (std::exchange(first, false)) rejection = offset.error();
  }
  return rejection;
}

void ServiceAllocator::release_ip(std::string_view text) { set_used(text, false); }

std::string ServiceAllocator::first_ip() const { return address_at(pools_.front(), 1); }

Result<int> ServiceAllocator::allocate_next_port() {
  const int count = port_max_ - port_min_ + 1;
  const int low = static_cast<int>(static_band(static_cast<std::uint64_t>(count), 16, 128, 32));
  for (const auto& [from, to] : {std::pair(low, count), std::pair(0, low)}) {
    if (from >= to) continue;
    const int start = static_cast<int>(random_->below(static_cast<std::uint64_t>(to - from)));
    for (int i = 0; i < to - from; ++i) {
      const int port = port_min_ + from + (start + i) % (to - from);
      if (ports_.insert(port).second) return port;
    }
  }
  return Error{Code::unavailable, "range is full"};
}

Result<void> ServiceAllocator::claim_port(int port) {
  if (port < port_min_ || port > port_max_) {
    return Error{Code::invalid,
                 "provided port is not in the valid range. The range of valid "
                 "ports is " +
                     std::to_string(port_min_) + "-" + std::to_string(port_max_)};
  }
  if (!ports_.insert(port).second) {
    return Error{Code::already_exists, "provided port is already allocated"};
  }
  return {};
}

void ServiceAllocator::release_port(int port) { ports_.erase(port); }

}  // namespace skiff::registry

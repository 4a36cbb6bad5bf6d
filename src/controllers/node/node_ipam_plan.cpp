#include "node/node_ipam_plan.hpp"

#include <algorithm>

#include "skiff/linux/ranges.hpp"

namespace skiff::controllers {
namespace {

// More nodes than the largest clusters have: of an IPv6 range no more is used.
constexpr unsigned kMaxBits = 16;

bool older(const ObjectPtr& a, const ObjectPtr& b) {
  return std::pair(created_at(*a), a->name()) < std::pair(created_at(*b), b->name());
}

std::vector<Cidr> ranges_of(const api::Object& node) {
  std::vector<Cidr> out;
  for (const Value& cidr : node["spec"]["podCIDRs"].items()) {
    if (const auto range = Cidr::parse(cidr.as_string())) out.push_back(*range);
  }
  return out;
}

}  // namespace

std::optional<Cidr> Cidr::parse(std::string_view text) {
  const bool alone = text.find('/') == std::string_view::npos;
  Cidr out;
  netlink::IpAddress address;
  if (alone) {
    const auto parsed = netlink::IpAddress::parse(text);
    if (!parsed) return std::nullopt;
    address = *parsed;
    out.length = address.v6 ? 128 : 32;
  } else {
    const auto parsed = netlink::Prefix::parse(text);
    if (!parsed) return std::nullopt;
    address = netlink::network_of(*parsed).address;
    out.length = parsed->length;
  }
  out.v6 = address.v6;
  for (const std::uint8_t byte : address.view()) out.first = out.first << 8U | byte;
  return out;
}

Cidr::Number Cidr::last() const noexcept {
  const unsigned free = width() - length;
  return free == 128 ? ~Number{0} : first | ((Number{1} << free) - 1);
}

bool Cidr::overlaps(const Cidr& other) const noexcept {
  return v6 == other.v6 && first <= other.last() && other.first <= last();
}

std::string Cidr::to_string() const {
  netlink::Prefix out;
  out.length = length;
  out.address.v6 = v6;
  for (unsigned i = 0; i < width() / 8; ++i) {
    out.address.bytes[i] = static_cast<std::uint8_t>(first >> (width() - 8 * (i + 1)));
  }
  return out.to_string();
}

CidrAllocator::CidrAllocator(const Cidr& cluster, std::uint8_t length)
    : cluster_(cluster),
      length_(std::max(length, cluster.length)),
      bits_(std::min<unsigned>(length_ - cluster.length, kMaxBits)) {}

Cidr CidrAllocator::at(std::uint32_t number) const {
  const Cidr::Number offset = number;
  return {cluster_.first + (offset << (cluster_.width() - length_)), length_, cluster_.v6};
}

// The last one for addresses behind those that are used.
std::uint32_t CidrAllocator::number_at(Cidr::Number address) const {
  const Cidr::Number number = (address - cluster_.first) >> (cluster_.width() - length_);
  return number < count() ? static_cast<std::uint32_t>(number) : count() - 1;
}

std::optional<std::uint32_t> CidrAllocator::number_of(const std::string& address) const {
  const auto range = Cidr::parse(address);
  if (!range || !range->overlaps(cluster_)) return std::nullopt;
  return number_at(range->first);
}

// All that `range` touches.
std::vector<std::uint32_t> CidrAllocator::numbers(const Cidr& range) const {
  std::vector<std::uint32_t> out;
  if (!range.overlaps(cluster_)) return out;
  const std::uint32_t begin = number_at(std::max(range.first, cluster_.first));
  const std::uint32_t end = number_at(std::min(range.last(), cluster_.last()));
  for (std::uint32_t n = begin; n <= end; ++n) out.push_back(n);
  return out;
}

void CidrAllocator::take(std::uint32_t number, const ObjectPtr& node) {
  owners_[number].push_back(node);
  numbers_of_[node->name()].push_back(number);
}

std::optional<std::pair<ObjectPtr, ObjectPtr>> CidrAllocator::set(const ObjectPtr& node) {
  remove(node->name());
  std::optional<std::pair<ObjectPtr, ObjectPtr>> doubled;
  for (const Cidr& range : ranges_of(*node)) {
    for (const std::uint32_t number : numbers(range)) {
      const auto owner = owners_.find(number);
      if (owner != owners_.end() && owner->second.front()->name() != node->name()) {
        doubled = {owner->second.front(), node};
      }
      take(number, node);
    }
  }
  if (doubled && older(doubled->second, doubled->first)) std::swap(doubled->first, doubled->second);
  return doubled;
}

void CidrAllocator::remove(const std::string& node) {
  const auto at = numbers_of_.find(node);
  if (at == numbers_of_.end()) return;
  for (const std::uint32_t number : at->second) {
    const auto owner = owners_.find(number);
    std::erase_if(owner->second, [&](const ObjectPtr& o) { return o->name() == node; });
    if (owner->second.empty()) owners_.erase(owner);
  }
  numbers_of_.erase(at);
}

CidrPlan CidrAllocator::assign_cidrs(std::span<const NodeInUse> nodes, std::uint32_t next,
                                     const std::function<bool(std::uint32_t)>& haunted) {
  CidrPlan plan;
  const auto allocate_one = [&](const ObjectPtr& node, std::uint32_t number) {
    take(number, node);
    plan.assignments.emplace_back(node, at(number));
  };
  std::vector<ObjectPtr> any;
  for (const NodeInUse& n : nodes) {
    std::optional<std::uint32_t> held;
    for (const std::string& ip : n.pod_ips) {
      const auto number = number_of(ip);
      if (number && free(*number) && !held) held = number;
    }
    if (held) {
      allocate_one(n.node, *held);
    } else {
      any.push_back(n.node);
    }
  }
  for (const ObjectPtr& node : any) {
    std::uint32_t tried = owners_.size() == count() ? count() : 0;
    const auto taken = [&](std::uint32_t number) { return !free(number) || haunted(number); };
    while (tried < count() && taken((next + tried) % count())) ++tried;
    if (tried == count()) {
      plan.omitted.push_back(node);
      continue;
    }
    allocate_one(node, (next + tried) % count());
    next = (next + tried + 1) % count();
  }
  plan.next = next % count();
  return plan;
}

}  // namespace skiff::controllers

#include "node/node_ipam_plan.hpp"

#include <algorithm>

#include "skiff/lib/linux/ranges.hpp"

namespace skiff::controllers {
namespace {

// At most 2^16 subnets of a range are used, which is more than the largest clusters have nodes.
constexpr unsigned kMaxBits = 16;

bool older_node(const Ptr<corev1::Node>& a, const Ptr<corev1::Node>& b) {
  return std::pair(created_at(*a), a->name()) < std::pair(created_at(*b), b->name());
}

std::vector<Cidr> ranges_of(corev1::Node node) {
  std::vector<Cidr> out;
  for (const std::string& cidr : node.spec().pod_cidrs()) {
    if (const auto range = Cidr::parse(cidr)) out.push_back(*range);
  }
  return out;
}

}  // namespace

std::optional<Cidr> Cidr::parse(std::string_view text) {
  const bool is_address = text.find('/') == std::string_view::npos;
  Cidr out;
  netlink::IpAddress address;
  if (is_address) {
    const auto parsed = netlink::IpAddress::parse(text);
    if (!parsed) return std::nullopt;
    address = *parsed;
    out.length = address.v6 ? 128 : 32;
  } else {
    const auto parsed = netlink::Prefix::parse(text);
    if (!parsed) return std::nullopt;
    address = network_of(*parsed).address;
    out.length = parsed->length;
  }
  out.v6 = address.v6;
  for (const std::uint8_t byte : address.view()) out.first = out.first << 8U | byte;
  return out;
}

Cidr::Number Cidr::last() const noexcept {
  const unsigned host_bits = width() - length;
  return host_bits == 128 ? ~Number{0} : first | ((Number{1} << host_bits) - 1);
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

// Addresses beyond the usable subnets count as part of the last one.
std::uint32_t CidrAllocator::number_at(Cidr::Number address) const {
  const Cidr::Number number = (address - cluster_.first) >> (cluster_.width() - length_);
  return number < count() ? static_cast<std::uint32_t>(number) : count() - 1;
}

std::optional<std::uint32_t> CidrAllocator::number_of(const std::string& address) const {
  const auto range = Cidr::parse(address);
  if (!range || !range->overlaps(cluster_)) return std::nullopt;
  return number_at(range->first);
}

std::vector<std::uint32_t> CidrAllocator::overlapping(const Cidr& range) const {
  std::vector<std::uint32_t> out;
  if (!range.overlaps(cluster_)) return out;
  const std::uint32_t begin = number_at(std::max(range.first, cluster_.first));
  const std::uint32_t last = number_at(std::min(range.last(), cluster_.last()));
  for (std::uint32_t n = begin; n <= last; ++n) out.push_back(n);
  return out;
}

void CidrAllocator::take(std::uint32_t number, const Ptr<corev1::Node>& node) {
  owners_[number].push_back(node);
  numbers_of_[node->name()].push_back(number);
}

std::optional<std::pair<Ptr<corev1::Node>, Ptr<corev1::Node>>> CidrAllocator::set(
    const Ptr<corev1::Node>& node) {
  remove(node->name());
  std::optional<std::pair<Ptr<corev1::Node>, Ptr<corev1::Node>>> conflict;
  for (const Cidr& range : ranges_of(*node)) {
    for (const std::uint32_t number : overlapping(range)) {
      const auto owner = owners_.find(number);
      if (owner != owners_.end() && owner->second.front()->name() != node->name()) {
        conflict = {owner->second.front(), node};
      }
      take(number, node);
    }
  }
  if (conflict && older_node(conflict->second, conflict->first))
    std::swap(conflict->first, conflict->second);
  return conflict;
}

void CidrAllocator::remove(const std::string& node) {
  const auto at = numbers_of_.find(node);
  if (at == numbers_of_.end()) return;
  for (const std::uint32_t number : at->second) {
    const auto owner = owners_.find(number);
    std::erase_if(owner->second, [&](const Ptr<corev1::Node>& o) { return o->name() == node; });
    if (owner->second.empty()) owners_.erase(owner);
  }
  numbers_of_.erase(at);
}

CidrPlan CidrAllocator::assign_cidrs(std::span<const NodeWithPodIps> nodes, std::uint32_t next,
                                     const std::function<bool(std::uint32_t)>& has_orphaned_pods) {
  CidrPlan plan;
  const auto allocate_one = [&](const Ptr<corev1::Node>& node, std::uint32_t number) {
    take(number, node);
    plan.assignments.emplace_back(node, at(number));
  };
  std::vector<Ptr<corev1::Node>> without_held_range;
  for (const NodeWithPodIps& n : nodes) {
    std::optional<std::uint32_t> held;
    for (const std::string& ip : n.pod_ips) {
      const auto number = number_of(ip);
      if (number && is_free(*number) && !held) held = number;
    }
    if (held) {
      allocate_one(n.node, *held);
    } else {
      without_held_range.push_back(n.node);
    }
  }
  for (const Ptr<corev1::Node>& node : without_held_range) {
    std::uint32_t tried = owners_.size() == count() ? count() : 0;
    const auto taken = [&](std::uint32_t number) {
      return !is_free(number) || has_orphaned_pods(number);
    };
    while (tried < count() && taken((next + tried) % count())) ++tried;
    if (tried == count()) {
      plan.unassigned.push_back(node);
      continue;
    }
    allocate_one(node, (next + tried) % count());
    next = (next + tried + 1) % count();
  }
  plan.next = next % count();
  return plan;
}

}  // namespace skiff::controllers

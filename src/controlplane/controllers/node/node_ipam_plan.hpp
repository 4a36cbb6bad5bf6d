// The pod CIDR allocator for nodes. No I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api_types.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// Addresses of one family that share their first `length` bits, as numbers.
struct Cidr {
  __extension__ using Number = unsigned __int128;
  Number first = 0;
  std::uint8_t length = 32;
  bool v6 = false;

  // "10.42.0.0/16"; an address alone is a range of one. Bits after the prefix are cleared.
  static std::optional<Cidr> parse(std::string_view text);
  unsigned width() const noexcept { return v6 ? 128 : 32; }  // bits of an address
  Number last() const noexcept;
  bool overlaps(const Cidr& other) const noexcept;
  std::string to_string() const;
  bool operator==(const Cidr&) const = default;
};

// A node, and the addresses that pods on it hold already.
struct NodeWithPodIps {
  Ptr<corev1::Node> node;
  std::vector<std::string> pod_ips;
};

struct CidrPlan {
  std::vector<std::pair<Ptr<corev1::Node>, Cidr>> assignments;
  std::vector<Ptr<corev1::Node>> unassigned;  // no range is left for these
  std::uint32_t next = 0;                     // where the next search begins
};

// Allocates subnets of `length` bits from `cluster`. Updated incrementally, so an allocation's cost
// does not depend on other nodes.
class CidrAllocator {
 public:
  CidrAllocator(const Cidr& cluster, std::uint8_t length);

  // Records a node's spec.podCIDRs. If they overlap another node's, returns the older and the newer
  // node.
  std::optional<std::pair<Ptr<corev1::Node>, Ptr<corev1::Node>>> set(const Ptr<corev1::Node>& node);
  void remove(const std::string& node);

  // The number of the range that has this address.
  std::optional<std::uint32_t> number_of(const std::string& address) const;

  // Allocates a CIDR to each of `nodes`. A node whose pods already have addresses gets the CIDR
  // containing them, if free. Others get the next free CIDR, round-robin from `next`, so a
  // just-released one is reused last; CIDRs still used by pods of a deleted node
  // (`has_orphaned_pods`) are skipped. The CIDRs stay reserved until the caller has written them
  // and calls set().
  CidrPlan assign_cidrs(std::span<const NodeWithPodIps> nodes, std::uint32_t next,
                        const std::function<bool(std::uint32_t)>& has_orphaned_pods);

 private:
  std::uint32_t count() const { return std::uint32_t{1} << bits_; }
  std::uint32_t number_at(Cidr::Number address) const;
  Cidr at(std::uint32_t number) const;
  bool is_free(std::uint32_t number) const { return !owners_.contains(number); }
  std::vector<std::uint32_t> overlapping(const Cidr& range) const;
  void take(std::uint32_t number, const Ptr<corev1::Node>& node);

  Cidr cluster_;
  std::uint8_t length_;
  unsigned bits_;  // of the ranges' numbers
  // By CIDR index. More than one owner is a conflict.
  std::map<std::uint32_t, std::vector<Ptr<corev1::Node>>> owners_;
  std::map<std::string, std::vector<std::uint32_t>> numbers_of_;  // by node
};

}  // namespace skiff::controllers

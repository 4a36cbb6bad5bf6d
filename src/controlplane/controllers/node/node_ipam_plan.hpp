// Divides a cluster CIDR into the pod CIDRs of nodes. No I/O.
#pragma once

#include <functional>
#include <optional>

#include "skiff/lib/base/ip_address.hpp"

namespace skiff::controllers {

class CidrAllocator {
 public:
  CidrAllocator(const Prefix& cluster, std::uint8_t length);

  // What `range` occupies: the subnet that contains it, or itself if it is larger, but at most the
  // cluster CIDR. Nullopt if it is outside.
  std::optional<Prefix> block_of(const Prefix& range) const;

  using IsTaken = std::function<bool(const Prefix& block)>;
  // The smallest taken block that contains `block` or is equal to it.
  std::optional<Prefix> find_taken(Prefix block, const IsTaken& is_taken) const;
  // The next free subnet, round-robin, so that one that was just released is reused last.
  std::optional<Prefix> next_free(const IsTaken& is_taken);

 private:
  std::optional<Prefix> subnet_after(Prefix block) const;

  Prefix cluster_;
  std::uint8_t length_;
  std::optional<Prefix> next_;
};

}  // namespace skiff::controllers

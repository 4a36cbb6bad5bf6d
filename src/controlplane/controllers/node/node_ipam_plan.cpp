#include "node/node_ipam_plan.hpp"

#include <algorithm>

namespace skiff::controllers {

CidrAllocator::CidrAllocator(const Prefix& cluster, std::uint8_t length)
    : cluster_(network_of(cluster)), length_(std::max(length, cluster.length)) {}

std::optional<Prefix> CidrAllocator::block_of(const Prefix& range) const {
  if (range.length <= cluster_.length && range.contains(cluster_.address)) return cluster_;
  if (!cluster_.contains(range.address)) return std::nullopt;
  return network_of(Prefix{range.address, std::min(range.length, length_)});
}

std::optional<Prefix> CidrAllocator::find_taken(Prefix block, const IsTaken& is_taken) const {
  while (!is_taken(network_of(block))) {
    if (block.length == cluster_.length) return std::nullopt;
    --block.length;
  }
  return network_of(block);
}

// Adds one to the bits that number the block within the cluster CIDR.
std::optional<Prefix> CidrAllocator::subnet_after(Prefix block) const {
  for (unsigned bit = block.length; bit-- > cluster_.length;) {
    const auto mask = static_cast<std::uint8_t>(0x80U >> (bit % 8));
    std::uint8_t& byte = block.address.bytes[bit / 8];
    byte ^= mask;
    if ((byte & mask) != 0) return Prefix{block.address, length_};
  }
  return std::nullopt;
}

std::optional<Prefix> CidrAllocator::next_free(const IsTaken& is_taken) {
  const std::optional<Prefix> first = Prefix{cluster_.address, length_};
  for (std::optional<Prefix> subnet : {next_, first}) {
    while (subnet) {
      const std::optional<Prefix> taken = find_taken(*subnet, is_taken);
      if (!taken) {
        next_ = subnet_after(*subnet);
        return subnet;
      }
      subnet = subnet_after(*taken);
    }
  }
  return std::nullopt;
}

}  // namespace skiff::controllers

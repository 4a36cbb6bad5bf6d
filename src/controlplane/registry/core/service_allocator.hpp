// The cluster IP and node port allocator. It is in memory and rebuilt at startup from the stored
// Services. As upstream, dynamic allocation prefers the upper part of a range, leaving the lower
// part for static assignments (KEP-3070, KEP-3668).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::registry {

enum class IpFamily : std::uint8_t { v4, v6 };
std::string_view name_of(IpFamily family) noexcept;  // "IPv4"
std::optional<IpFamily> family_of(std::string_view address);

class ServiceAllocator {
 public:
  // `cidrs`: one range, or two of different families separated by a comma; the first is the
  // default family. Fails with a message for the user.
  static Result<ServiceAllocator> make(Random& random, std::string_view cidrs, int port_min,
                                       int port_max);

  // Sets additional ranges of any family (ServiceCIDRs). Static assignments can use them
  // immediately, and dynamic ones once earlier ranges are full. Invalid CIDRs are skipped.
  void set_ranges(const std::vector<std::string>& cidrs);
  // Reserves or releases an address held by a manually created IPAddress.
  void set_reserved(std::string_view address, bool reserved);

  const std::vector<IpFamily>& families() const noexcept { return families_; }
  std::string_view cidr(IpFamily family) const;

  // Allocates a free address. Fails with unavailable if all ranges are full.
  Result<std::string> allocate_next_ip(IpFamily family);
  // Allocates this address. Fails with already_exists if it is in use, or with invalid if it is
  // outside all ranges.
  Result<void> claim_ip(std::string_view address);
  void release_ip(std::string_view address);
  // The range's first usable address, which belongs to default/kubernetes.
  std::string first_ip() const;

  Result<int> allocate_next_port();
  Result<void> claim_port(int port);
  void release_port(int port);

 private:
  struct Pool {
    std::string cidr;
    std::array<std::uint8_t, 16> base{};
    std::uint64_t size = 0;  // addresses, capped at 2^32
    std::unordered_set<std::uint64_t> used;
    IpFamily family = IpFamily::v4;
  };
  Pool* pool(IpFamily family);  // the first of that family, or null
  // Ranges may overlap, so this updates every range that contains the address.
  void set_used(std::string_view address, bool taken);
  static Result<std::uint64_t> usable_offset(const Pool& pool, std::string_view address);
  std::optional<std::string> choose(const Pool& pool) const;
  static std::string address_at(const Pool& pool, std::uint64_t offset);
  static std::optional<std::uint64_t> offset_of(const Pool& pool, std::string_view address);
  static Result<Pool> parse_pool(std::string_view cidr);

  Random* random_ = nullptr;
  std::vector<Pool> pools_;
  std::size_t configured_pools_ = 0;  // the first ones, from --service-cidr
  std::set<std::string, std::less<>> reserved_;
  std::vector<IpFamily> families_;
  int port_min_ = 0;
  int port_max_ = 0;
  std::unordered_set<int> ports_;
};

}  // namespace skiff::registry

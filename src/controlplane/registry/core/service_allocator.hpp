// Chooses cluster IPs and node ports. The stored Services are the only record of what is in use, so
// nothing can leak, and restored or imported Services need no other keys. A write that takes an
// address or port increments its counter, and so conflicts with any other that has taken it unseen.
//
// As upstream, dynamic allocation prefers the upper part of a range, leaving the lower part for
// static assignments (KEP-3070, KEP-3668).
#pragma once

#include <boost/asio/ip/address.hpp>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "core/dependencies.hpp"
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
  static Result<ServiceAllocator> make(store::Store& store, Random& random, std::string_view cidrs,
                                       int port_min, int port_max);

  const std::vector<IpFamily>& families() const noexcept { return families_; }
  std::string_view cidr(IpFamily family) const;
  // The range's first usable address, which belongs to default/kubernetes.
  std::string first_ip() const;

  // Returns `requested`, or a free address of `family` if that is empty, and adds to `write` what
  // keeps it unique. ServiceCIDRs are used when the configured range is full. Fails with
  // unavailable if all are full, already_exists if the address is in use, or invalid if it is in no
  // range.
  Result<std::string> take_ip(const std::string& requested, IpFamily family, Dependencies& write);
  // The same for a port, with 0 for any. The ports in `own` count as used.
  Result<int> take_port(int requested, const std::set<int>& own, Dependencies& write);
  // Takes for `write` what `earlier` took. Returns false if some of that is no longer free.
  bool take_again(const Dependencies& earlier, Dependencies& write);

 private:
  using Address = asio::ip::address;
  struct Pool {
    std::string cidr;
    std::array<std::uint8_t, 16> base{};
    std::uint64_t size = 0;  // addresses, capped at 2^32
    IpFamily family = IpFamily::v4;

    // Offsets in [1, end()) are usable: 0 names the network, and IPv4's last is for broadcasts.
    std::uint64_t end() const { return family == IpFamily::v4 ? size - 1 : size; }
  };
  Result<void> refresh();
  void record(const store::ItemPtr& service, bool used);
  std::vector<Pool> pools_of(IpFamily family) const;
  bool is_free(const Address& address) const;
  Result<Address> choose_ip(IpFamily family);
  Result<Address> check_ip(const std::string& text) const;
  Result<int> choose_port(const std::set<int>& own);
  static Address address_at(const Pool& pool, std::uint64_t offset);
  static Result<Pool> parse_pool(std::string_view cidr);

  Random* random_ = nullptr;
  store::Store* store_ = nullptr;
  std::vector<Pool> pools_;  // from --service-cidr
  std::vector<IpFamily> families_;
  int port_min_ = 0;
  int port_max_ = 0;
  // What the stored Services use, loaded on first use. Imported Services may have duplicates.
  std::unique_ptr<store::Watch> services_;
  std::multiset<Address> addresses_;
  std::multiset<int> ports_;
  // The last choices, oldest first. Their writes may still be waiting for a webhook.
  std::deque<Address> chosen_addresses_;
  std::deque<int> chosen_ports_;
};

}  // namespace skiff::registry

// For a program that relays DNS queries, and answers or corrects a few itself.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"

namespace skiff::dns {

using HostAddresses = std::map<std::string, std::vector<netlink::IpAddress>>;

// The entries of a hosts(5) file, by their names in lower case and without a final dot. Skips
// invalid lines.
HostAddresses parse_hosts_file(const std::string& text);

// The name that a query asks about, in the same form; nullopt if `packet` is not a query.
std::optional<std::string> queried_name(std::string_view packet);

// The response to a valid query for a name that has only these addresses. With none, the name does
// not exist.
std::string respond_with(std::string_view query, const std::vector<netlink::IpAddress>& addresses);

// Returns `response` with `to` in place of the address `from`.
std::string replace_address(std::string response, const netlink::IpAddress& from,
                            const netlink::IpAddress& to);

// Whether `response` has an answer for its name, which may be that it has no record of that type.
bool name_exists(std::string_view response);

// Returns `response` in the size that the sender of `query` accepts as a datagram.
std::string fit_datagram(std::string_view query, std::string response);

class Upstream;

// Asks nameservers by the same rules as cluster DNS. Use only on the strand of `env`.
class Relay {
 public:
  explicit Relay(Env env);
  ~Relay();
  Relay(const Relay&) = delete;
  Relay& operator=(const Relay&) = delete;

  // Returns the whole response to a valid query. That is a refusal if no nameserver of `conf` can
  // be asked, and a server failure if none responds.
  Task<std::string> forward(std::string query, sys::ResolvConf conf);

 private:
  std::unique_ptr<Upstream> upstream_;
};

}  // namespace skiff::dns

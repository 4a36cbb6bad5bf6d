// For a program that relays DNS queries, and answers or corrects a few itself. IPv4 only. Pure.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/linux/netlink.hpp"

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

}  // namespace skiff::dns

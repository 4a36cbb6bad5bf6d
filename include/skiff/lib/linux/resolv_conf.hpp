// /etc/resolv.conf, see resolv.conf(5).
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace skiff::sys {

struct ResolvConf {
  std::vector<std::string> servers;   // numeric addresses, possibly with a zone: "fe80::1%eth0"
  std::vector<std::string> searches;  // from the last "search" line
  std::vector<std::string> options;   // "ndots:5"
  std::string domain{};  // the host's search domain if `searches` is empty; pods do not get it
};

// Never fails: invalid lines are skipped, as resolvers do.
ResolvConf parse_resolv_conf(std::string_view text);

// Reads the host's configuration. If it lists only a local stub resolver, which pods and other
// machines cannot reach, reads systemd-resolved's upstream list instead. Blocks.
ResolvConf read_resolv_conf(const std::string& path = "/etc/resolv.conf");

}  // namespace skiff::sys

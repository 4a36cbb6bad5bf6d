// Evaluates the host's nftables ruleset for the first packet of a connection, without sending it.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "firewall/query.hpp"

namespace skiff::firewall {

struct Packet {
  nft::Hook hook = nft::Hook::input;  // input or forward
  std::string in, out;                // interface names
  netlink::IpAddress source, destination;
  std::uint8_t protocol = 0;
  std::uint16_t port = 0;  // destination port
  bool dnat = false;       // addressed to a Service
};

struct HostChain {
  std::optional<std::uint32_t> hook;  // of a base chain of type filter
  bool drop_policy = false;
  std::vector<netlink::Bytes> rules;  // NFT_MSG_NEWRULE payloads
};

struct HostTable {
  nft::Family family = nft::Family::inet;
  std::string name;
  std::map<std::string, HostChain> chains;
};

// Reads the active tables of other programs that filter input or forwarded packets.
Result<std::vector<HostTable>> read_host_tables(netlink::Socket& socket);

enum class Decision : std::uint8_t { accept, drop_by_rule, drop_by_policy };
// `chain` is a base chain of `table`. Set lookups go to the kernel through `socket`.
Decision evaluate(netlink::Socket& socket, const HostTable& table, const HostChain& chain,
                  const Packet& packet);

}  // namespace skiff::firewall

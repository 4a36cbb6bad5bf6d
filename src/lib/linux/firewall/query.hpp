// Reads nf_tables objects from the kernel. Source: linux/netfilter/nf_tables.h.
#pragma once

#include <array>
#include <string>
#include <vector>

#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {

// The attributes of one message or nest, by type. Points into the parsed bytes.
class Attributes {
 public:
  explicit Attributes(ByteView bytes);
  static Attributes of_message(ByteView payload);  // skips the nfgenmsg header

  // A missing attribute reads as empty or 0.
  ByteView bytes(std::uint16_t type) const { return values_.at(type); }
  std::string text(std::uint16_t type) const;
  std::uint32_t number(std::uint16_t type) const;  // up to 32 bits in network order
  Attributes nested(std::uint16_t type) const { return Attributes(bytes(type)); }
  std::vector<Attributes> list(std::uint16_t type) const;  // the members of a nested list

 private:
  std::array<ByteView, 24> values_{};
};

// Writes the attribute NFTA_DATA_VERDICT.
void write_verdict(netlink::Writer& w, const Verdict& verdict);

// A NFT_MSG_GET... request. `table` and `name` are sent as attributes 1 and 2 unless empty.
struct Query {
  std::uint16_t type = 0;
  std::uint8_t family = 0;  // 0: all
  bool dump = false;
  std::string table, name;
};
// An object that does not exist yields no messages.
Result<std::vector<netlink::Message>> query(netlink::Socket& socket, const Query& request);

}  // namespace skiff::nft

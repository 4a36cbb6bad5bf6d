// Builds nf_tables messages without a library: tables, chains, rules, sets, maps and their
// elements, gathered in a Batch that the kernel applies as one transaction or not at all.
//
// Only the expressions that skiff needs are implemented. A Rule is a sequence of expressions
// working on sixteen 4-byte registers. Newer kernels refuse to read a register the same rule did
// not write.
//
// Threading and errors: as in netlink.hpp. A kernel without nf_tables yields Code::unavailable.
// Sources: linux/netfilter/nf_tables.h; the nft(8) manual for what the expressions mean.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::nft {

using netlink::Bytes;
using netlink::ByteView;

enum class Family : std::uint8_t { ipv4 = 2, bridge = 7, ipv6 = 10 };
enum class Hook : std::uint8_t { prerouting, input, forward, output, postrouting };

// Well-known priorities (nft(8), "Standard priority names").
inline constexpr int kPriorityRaw = -300;
inline constexpr int kPriorityDstnat = -100;
inline constexpr int kPriorityFilter = 0;
inline constexpr int kPrioritySrcnat = 100;

// A 4-byte register, 0..15; longer values continue in the following ones.
struct Reg {
  std::uint8_t index = 0;
};

enum class Meta : std::uint8_t {  // linux/netfilter/nf_tables.h, enum nft_meta_keys
  protocol = 1,                   // the EtherType, in network order
  mark = 3,
  iif = 4,
  oif = 5,
  iifname = 6,
  oifname = 7,
  skuid = 10,  // the user of the sending socket
  l4proto = 16,
  pkttype = 19,
  iifgroup = 21,
  oifgroup = 22,
};
enum class Base : std::uint8_t { link = 0, network = 1, transport = 2 };
enum class Compare : std::uint8_t { eq, neq, lt, lte, gt, gte };

struct Verdict {
  // The codes of the kernel: NF_DROP, NF_ACCEPT, NFT_JUMP, NFT_GOTO and NFT_RETURN.
  enum class Type : std::int8_t { drop = 0, accept = 1, jump = -3, go = -4, ret = -5 };
  Type type = Type::accept;
  std::string chain;  // target of jump and goto
  auto operator<=>(const Verdict&) const = default;
};

class Rule {
 public:
  Rule& payload(Base base, std::uint32_t offset, std::uint32_t length, Reg to);
  // Overwrites part of the transport header, and updates the checksum at `checksum_offset` in it.
  Rule& set_transport(std::uint32_t offset, std::uint32_t length, Reg from,
                      std::uint32_t checksum_offset);
  Rule& meta(Meta key, Reg to);
  Rule& set_meta(Meta key, Reg from);
  Rule& ct_state(Reg to);  // bits: kCtEstablished, kCtRelated, kCtNew
  Rule& compare(Compare op, Reg reg, ByteView value);
  Rule& compare_u32(Compare op, Reg reg, std::uint32_t host_order);
  // to = (from & mask) ^ flip, over mask.size() bytes.
  Rule& bitwise(Reg from, Reg to, ByteView mask, ByteView flip);
  Rule& load(Reg to, ByteView value);
  // Matches if the key at `key` is in the set (or is not, when inverted).
  Rule& in_set(std::string_view set, Reg key, bool inverted = false);
  // The map's value goes to `to`; the rule ends here when the key is absent.
  Rule& map(std::string_view map, Reg key, Reg to);
  Rule& verdict_map(std::string_view map, Reg key);
  Rule& random(std::uint32_t modulus, Reg to);  // uniform in [0, modulus)
  // The type of the packet's source or destination address, as routing sees it (RTN_LOCAL, ...).
  Rule& source_type(Reg to);
  Rule& destination_type(Reg to);
  Rule& dnat(Family family, Reg address, std::optional<Reg> port);
  Rule& masquerade(bool random_ports = true);
  Rule& reject(Family family);  // ICMP port unreachable; rate-limited by the kernel
  Rule& reject_tcp();           // a reset; for TCP only
  enum class SetOp : std::uint8_t { add, update, remove };
  // Changes a dynamic set or map from the packet path. timeout 0: the set's own.
  Rule& change_set(SetOp op, std::string_view set, Reg key, std::optional<Reg> data,
                   std::uint64_t timeout_ms);
  Rule& verdict(Verdict v);
  Rule& comment(std::string_view text);  // shown by `nft list`; up to 128 bytes

  ByteView expressions() const noexcept { return expressions_; }
  std::string_view comment_text() const noexcept SKIFF_LIFETIMEBOUND { return comment_; }
  bool operator==(const Rule&) const = default;

 private:
  Rule& add(const Bytes& expression);
  Bytes expressions_;
  std::string comment_;
};

inline constexpr std::uint32_t kCtEstablished = 2;
inline constexpr std::uint32_t kCtRelated = 4;
inline constexpr std::uint32_t kCtNew = 8;

struct BaseChain {
  std::string type;  // "filter" or "nat"
  Hook hook = Hook::prerouting;
  int priority = 0;
};

// The component types of keys and values, which `nft list` needs to print them. Each occupies whole
// registers.
enum class Part : std::uint8_t {  // the type numbers of nft(8), which are opaque to the kernel
  ipv4 = 7,
  ipv6 = 8,
  mac = 9,
  protocol = 12,
  port = 13,
  mark = 19,
  ifname = 41,
};

struct Set {
  std::string name;
  std::vector<Part> key;
  std::vector<Part> value;  // empty for a set
  bool verdicts = false;    // a map to verdicts
  bool dynamic = false;     // changed by rules
  bool timeout = false;     // elements may expire
  bool intervals = false;   // holds ranges of keys
  std::uint32_t size = 0;   // bound of a dynamic set's size, 0 for none
};

struct Element {
  Bytes key;
  Bytes value;                     // of a map
  std::optional<Verdict> verdict;  // of a verdict map
  std::string comment;
  bool interval_end = false;  // in an interval set: the first key after a range
};

// Appends parts as registers hold them: addresses and ports in network order, padded to 4 bytes;
// marks in host order.
void append_address(Bytes& to, const netlink::IpAddress& address);
void append_protocol(Bytes& to, std::uint8_t protocol);
void append_port(Bytes& to, std::uint16_t port);
void append_mark(Bytes& to, std::uint32_t mark);
void append_ifname(Bytes& to, std::string_view name);
void append_mac(Bytes& to, const netlink::MacAddress& mac);

// One transaction on one table. Operations apply in the order they were added.
class Batch {
 public:
  Batch(Family family, std::string table);

  void add_table();  // succeeds if the table exists
  // Succeeds if the table is missing. Also deletes the copy that an interrupted commit() has left.
  void delete_table();
  // Starts with an empty table, whether or not it exists. Must be the first operation.
  void replace_table();
  void add_chain(std::string_view name, const std::optional<BaseChain>& base = std::nullopt,
                 std::string_view comment = "");
  void flush_chain(std::string_view name);
  void delete_chain(std::string_view name);
  void add_rule(std::string_view chain, const Rule& rule);
  void add_set(const Set& set);
  void delete_set(std::string_view name);
  void add_elements(std::string_view set, std::span<const Element> elements);
  void delete_elements(std::string_view set, std::span<const Element> elements);

  bool empty() const noexcept { return operations_ == 0; }
  std::size_t operations() const noexcept { return operations_; }
  std::size_t size() const noexcept;  // bytes on the wire
  ByteView messages() const noexcept { return writer_.bytes(); }
  // Returns the datagram (batch begin, operations, batch end) and consumes the batch.
  Bytes finish();

 private:
  friend class Committer;
  void write_deletion(std::string_view table);
  void begin(std::uint16_t type, std::uint16_t flags);
  void elements(std::uint16_t type, std::uint16_t flags, std::string_view set,
                std::span<const Element> elements);
  Family family_;
  std::string table_;
  netlink::Writer writer_;
  std::size_t operations_ = 0;
  std::uint32_t next_set_id_ = 1;
  bool replaces_ = false;
};

// Applies the batch as one transaction. The error names the first refused operation. `bytes`, when
// given, receives the size of the datagram.
//
// A packet that is evaluated while a table is replaced can miss both the old and the new rules. The
// new rules are therefore also loaded as the table NAME-next for that time, so they must tolerate
// being applied twice. This blocks for two RCU grace periods (docs/decisions/0030-kernel-state.md).
Result<void> commit(netlink::Socket& socket, Batch batch, std::size_t* bytes = nullptr);
// The same on a new socket in the calling thread's network namespace.
Result<void> commit(Batch batch);
// Deletes the IPv4 and the IPv6 table of this name, if they exist.
Result<void> delete_ip_tables(const std::string& name);
Result<void> delete_table(Family family, const std::string& name);

// Like commit(), but a batch that exceeds the socket's send buffer is applied as several
// transactions. In a user namespace, that buffer is limited to net.core.wmem_max.
Result<void> commit_in_parts(netlink::Socket& socket, Batch batch, std::size_t* bytes = nullptr);

// Checks that the kernel supports the expressions that Services need and that this process may use
// nf_tables, with a small transaction that is undone. The error gives the cause and a remedy.
Result<void> probe(netlink::Socket& socket);

}  // namespace skiff::nft

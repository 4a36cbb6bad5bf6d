// Batches: nf_tables messages between a begin and an end mark, applied as one transaction.
#include <fmt/format.h>
#include <linux/membarrier.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstring>
#include <set>

#include "firewall/query.hpp"
#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {
namespace {

using netlink::Writer;

// A message's nested attribute holds at most 64 KiB; this leaves room for one more element.
constexpr std::size_t kMaxElementListBytes = 60U << 10U;
constexpr std::size_t kHeaderBytes = sizeof(nlmsghdr) + sizeof(nfgenmsg);
constexpr std::size_t kPartBytes = 128U << 10U;
constexpr const char* kCopySuffix = "-next";

constexpr std::uint16_t message_type(std::uint16_t kind) {
  return static_cast<std::uint16_t>(NFNL_SUBSYS_NFTABLES << 8U | kind);
}

nfgenmsg make_nfgenmsg(std::uint8_t family, std::uint16_t resource) {
  return {family, NFNETLINK_V0, __builtin_bswap16(resource)};
}

// Userdata is nft(8)'s own: type, length, NUL-terminated text; type 0 is the comment everywhere.
void write_comment(Writer& w, std::uint16_t type, std::string_view comment) {
  if (comment.empty()) return;
  const auto text = comment.substr(0, 128);
  Bytes data{0, static_cast<std::uint8_t>(text.size() + 1)};
  data.insert(data.end(), text.begin(), text.end());
  data.push_back(0);
  w.attribute(type, ByteView(data));
}

std::uint32_t length_of(const std::vector<Part>& parts) {
  std::uint32_t length = 0;
  for (const Part p : parts) {
    length += p == Part::ipv6 || p == Part::ifname ? 16 : p == Part::mac ? 8 : 4;
  }
  return length;
}

// A lone port or protocol is not padded to a register.
std::uint32_t unpadded_length(const std::vector<Part>& parts) {
  if (parts.size() != 1) return length_of(parts);
  if (parts.front() == Part::port) return 2;
  if (parts.front() == Part::protocol) return 1;
  return length_of(parts);
}

// Each part has six bits in a concatenation.
std::uint32_t type_of(const std::vector<Part>& parts) {
  std::uint32_t type = 0;
  for (const Part p : parts) type = type << 6U | static_cast<std::uint32_t>(p);
  return type;
}

void write_element(Writer& w, const Element& element, bool with_data) {
  const auto nest = w.begin_nest(NFTA_LIST_ELEM);
  const auto key = w.begin_nest(NFTA_SET_ELEM_KEY);
  w.attribute(NFTA_DATA_VALUE, ByteView(element.key));
  w.end_nest(key);
  if (element.interval_end) w.be32(NFTA_SET_ELEM_FLAGS, NFT_SET_ELEM_INTERVAL_END);
  if (with_data && (element.verdict || !element.value.empty())) {
    const auto data = w.begin_nest(NFTA_SET_ELEM_DATA);
    if (element.verdict) {
      write_verdict(w, *element.verdict);
    } else {
      w.attribute(NFTA_DATA_VALUE, ByteView(element.value));
    }
    w.end_nest(data);
  }
  if (with_data) write_comment(w, NFTA_SET_ELEM_USERDATA, element.comment);
  w.end_nest(nest);
}

}  // namespace

void write_verdict(Writer& w, const Verdict& verdict) {
  const auto nest = w.begin_nest(NFTA_DATA_VERDICT);
  w.be32(NFTA_VERDICT_CODE, static_cast<std::uint32_t>(verdict.type));
  if (!verdict.chain.empty()) w.attribute(NFTA_VERDICT_CHAIN, std::string_view(verdict.chain));
  w.end_nest(nest);
}

void append_address(Bytes& to, const netlink::IpAddress& address) {
  const auto v = address.view();
  to.insert(to.end(), v.begin(), v.end());
}
void append_protocol(Bytes& to, std::uint8_t protocol) { to.insert(to.end(), {protocol, 0, 0, 0}); }
void append_port(Bytes& to, std::uint16_t port) {
  to.insert(to.end(),
            {static_cast<std::uint8_t>(port >> 8U), static_cast<std::uint8_t>(port), 0, 0});
}
void append_mark(Bytes& to, std::uint32_t mark) {
  const auto* p = reinterpret_cast<const std::uint8_t*>(&mark);
  to.insert(to.end(), p, p + sizeof mark);
}
void append_ifname(Bytes& to, std::string_view name) {
  constexpr std::size_t kSize = 16;
  const std::size_t end = to.size() + kSize;
  to.insert(to.end(), name.begin(), name.end());
  to.resize(end);
}
void append_mac(Bytes& to, const netlink::MacAddress& mac) {
  to.insert(to.end(), mac.begin(), mac.end());
  to.insert(to.end(), {0, 0});
}

Batch::Batch(Family family, std::string table) : family_(family), table_(std::move(table)) {
  writer_.begin_message(NFNL_MSG_BATCH_BEGIN, 0);
  writer_.header(make_nfgenmsg(0, NFNL_SUBSYS_NFTABLES));
  writer_.end_message();
}

std::size_t Batch::size() const noexcept { return writer_.bytes().size(); }

void Batch::begin(std::uint16_t type, std::uint16_t flags) {
  writer_.begin_message(message_type(type), flags);
  writer_.header(make_nfgenmsg(static_cast<std::uint8_t>(family_), 0));
  ++operations_;
}

void Batch::add_table() {
  begin(NFT_MSG_NEWTABLE, NLM_F_CREATE);
  writer_.attribute(NFTA_TABLE_NAME, std::string_view(table_));
  writer_.be32(NFTA_TABLE_FLAGS, 0);
  writer_.end_message();
}

// Adding the table first makes the deletion succeed if it is missing.
void Batch::write_deletion(std::string_view table) {
  for (const auto type : {NFT_MSG_NEWTABLE, NFT_MSG_DELTABLE}) {
    begin(type, type == NFT_MSG_NEWTABLE ? NLM_F_CREATE : 0);
    writer_.attribute(NFTA_TABLE_NAME, table);
    writer_.end_message();
  }
}

void Batch::delete_table() {
  write_deletion(table_);
  write_deletion(table_ + kCopySuffix);
}

void Batch::replace_table() {
  write_deletion(table_);
  add_table();
  replaces_ = true;
}

void Batch::add_chain(std::string_view name, const std::optional<BaseChain>& base,
                      std::string_view comment) {
  begin(NFT_MSG_NEWCHAIN, NLM_F_CREATE);
  writer_.attribute(NFTA_CHAIN_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_CHAIN_NAME, name);
  if (base) {
    const auto hook = writer_.begin_nest(NFTA_CHAIN_HOOK);
    writer_.be32(NFTA_HOOK_HOOKNUM, static_cast<std::uint32_t>(base->hook));
    writer_.be32(NFTA_HOOK_PRIORITY, static_cast<std::uint32_t>(base->priority));
    writer_.end_nest(hook);
    writer_.be32(NFTA_CHAIN_POLICY, NF_ACCEPT);
    writer_.attribute(NFTA_CHAIN_TYPE, std::string_view(base->type));
  }
  write_comment(writer_, NFTA_CHAIN_USERDATA, comment);
  writer_.end_message();
}

void Batch::flush_chain(std::string_view name) {
  begin(NFT_MSG_DELRULE, 0);
  writer_.attribute(NFTA_RULE_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_RULE_CHAIN, name);
  writer_.end_message();
}

void Batch::delete_chain(std::string_view name) {
  begin(NFT_MSG_DELCHAIN, 0);
  writer_.attribute(NFTA_CHAIN_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_CHAIN_NAME, name);
  writer_.end_message();
}

void Batch::add_rule(std::string_view chain, const Rule& rule) {
  begin(NFT_MSG_NEWRULE, NLM_F_CREATE | NLM_F_APPEND);
  writer_.attribute(NFTA_RULE_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_RULE_CHAIN, chain);
  const auto expressions = writer_.begin_nest(NFTA_RULE_EXPRESSIONS);
  writer_.raw(rule.expressions());
  writer_.end_nest(expressions);
  write_comment(writer_, NFTA_RULE_USERDATA, rule.comment_text());
  writer_.end_message();
}

void Batch::add_set(const Set& set) {
  begin(NFT_MSG_NEWSET, NLM_F_CREATE);
  writer_.attribute(NFTA_SET_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_SET_NAME, std::string_view(set.name));
  std::uint32_t flags = 0;
  if (set.verdicts || !set.value.empty()) flags |= NFT_SET_MAP;
  if (set.dynamic) flags |= NFT_SET_EVAL;
  if (set.intervals) flags |= NFT_SET_INTERVAL;
  if (set.timeout) flags |= NFT_SET_TIMEOUT;
  writer_.be32(NFTA_SET_FLAGS, flags);
  writer_.be32(NFTA_SET_KEY_TYPE, type_of(set.key));
  writer_.be32(NFTA_SET_KEY_LEN, unpadded_length(set.key));
  if (set.verdicts) {
    writer_.be32(NFTA_SET_DATA_TYPE, NFT_DATA_VERDICT);
    writer_.be32(NFTA_SET_DATA_LEN, sizeof(std::uint32_t));
  } else if (!set.value.empty()) {
    writer_.be32(NFTA_SET_DATA_TYPE, type_of(set.value));
    writer_.be32(NFTA_SET_DATA_LEN, unpadded_length(set.value));
  }
  writer_.be32(NFTA_SET_ID, next_set_id_++);
  if (set.size != 0) {
    const auto description = writer_.begin_nest(NFTA_SET_DESC);
    writer_.be32(NFTA_SET_DESC_SIZE, set.size);
    writer_.end_nest(description);
  }
  writer_.end_message();
}

void Batch::delete_set(std::string_view name) {
  begin(NFT_MSG_DELSET, 0);
  writer_.attribute(NFTA_SET_TABLE, std::string_view(table_));
  writer_.attribute(NFTA_SET_NAME, name);
  writer_.end_message();
}

void Batch::elements(std::uint16_t type, std::uint16_t flags, std::string_view set,
                     std::span<const Element> elements) {
  while (!elements.empty()) {
    begin(type, flags);
    writer_.attribute(NFTA_SET_ELEM_LIST_TABLE, std::string_view(table_));
    writer_.attribute(NFTA_SET_ELEM_LIST_SET, set);
    const auto list = writer_.begin_nest(NFTA_SET_ELEM_LIST_ELEMENTS);
    // Both ends of a range go into the same message.
    while (!elements.empty() && (writer_.bytes().size() - list < kMaxElementListBytes ||
                                 elements.front().interval_end)) {
      write_element(writer_, elements.front(), type == NFT_MSG_NEWSETELEM);
      elements = elements.subspan(1);
    }
    writer_.end_nest(list);
    writer_.end_message();
  }
}

void Batch::add_elements(std::string_view set, std::span<const Element> added) {
  elements(NFT_MSG_NEWSETELEM, NLM_F_CREATE, set, added);
}

void Batch::delete_elements(std::string_view set, std::span<const Element> removed) {
  elements(NFT_MSG_DELSETELEM, 0, set, removed);
}

Bytes Batch::finish() {
  writer_.begin_message(NFNL_MSG_BATCH_END, 0);
  writer_.header(make_nfgenmsg(0, NFNL_SUBSYS_NFTABLES));
  writer_.end_message();
  return writer_.take();
}

namespace {

std::string_view verb(std::uint16_t type) {
  constexpr std::pair<unsigned, std::string_view> kVerbs[] = {
      {NFT_MSG_NEWTABLE, "adding table"},
      {NFT_MSG_DELTABLE, "deleting table"},
      {NFT_MSG_NEWCHAIN, "adding chain"},
      {NFT_MSG_DELCHAIN, "deleting chain"},
      {NFT_MSG_NEWRULE, "adding a rule to"},
      {NFT_MSG_DELRULE, "flushing chain"},
      {NFT_MSG_NEWSET, "adding set"},
      {NFT_MSG_DELSET, "deleting set"},
      {NFT_MSG_NEWSETELEM, "adding elements to"},
      {NFT_MSG_DELSETELEM, "deleting elements of"}};
  for (const auto& [kind, text] : kVerbs) {
    if (kind == (type & 0xffU)) return text;
  }
  return "the transaction";
}

// "adding a rule to skiff-proxy svc-..." for the message with this number. Attribute 1 is always
// the table's name. The object's name is attribute 3 for a chain, and 2 otherwise.
std::string describe(ByteView batch, std::uint32_t sequence) {
  while (batch.size() >= sizeof(nlmsghdr)) {
    nlmsghdr h{};
    std::memcpy(&h, batch.data(), sizeof h);
    if (h.nlmsg_len < sizeof h || h.nlmsg_len > batch.size()) break;
    if (h.nlmsg_seq == sequence && h.nlmsg_type >= message_type(0) &&
        h.nlmsg_len > sizeof h + sizeof(nfgenmsg)) {
      const auto kind = h.nlmsg_type & 0xffU;
      const bool chain = kind == NFT_MSG_NEWCHAIN || kind == NFT_MSG_DELCHAIN;
      const Attributes attributes(batch.first(h.nlmsg_len).subspan(kHeaderBytes));
      const std::string table = attributes.text(1);
      const std::string name = kind > NFT_MSG_DELTABLE ? attributes.text(chain ? 3 : 2) : "";
      return fmt::format("nftables: {} {}{}{}", verb(h.nlmsg_type), table, name.empty() ? "" : " ",
                         name);
    }
    batch = batch.subspan(std::min<std::size_t>((h.nlmsg_len + 3U) & ~3U, batch.size()));
  }
  return "nftables: the transaction";
}

Result<void> batch_result(ByteView datagram, const Result<netlink::Reply>& reply) {
  if (!reply) return annotate(reply.error(), "nftables");
  if (reply->rejections.empty()) return {};
  const auto& first = reply->rejections.front();
  return netlink::kernel_error(first, describe(datagram, first.sequence));
}

Result<void> send_whole(netlink::Socket& socket, ByteView datagram) {
  return batch_result(datagram, socket.exchange(datagram, netlink::Until::sent));
}

// The rules of new base chains go into the last part, so that no packet sees an incomplete table.
std::vector<Bytes> split_operations(ByteView operations) {
  std::vector<Bytes> parts;
  std::set<std::string> base_chains;
  Bytes base_rules;
  while (!operations.empty()) {
    nlmsghdr header{};
    std::memcpy(&header, operations.data(), sizeof header);
    const ByteView operation = operations.first(header.nlmsg_len);
    operations = operations.subspan(header.nlmsg_len);
    const Attributes fields(operation.subspan(kHeaderBytes));
    const auto type = NFNL_MSG_TYPE(header.nlmsg_type);
    if (type == NFT_MSG_NEWCHAIN && !fields.text(NFTA_CHAIN_TYPE).empty())
      base_chains.insert(fields.text(NFTA_CHAIN_NAME));
    const bool last = type == NFT_MSG_NEWRULE && base_chains.contains(fields.text(NFTA_RULE_CHAIN));
    if (!last && (parts.empty() || parts.back().size() >= kPartBytes)) parts.emplace_back();
    Bytes& part = last ? base_rules : parts.back();
    part.insert(part.end(), operation.begin(), operation.end());
  }
  if (!base_rules.empty()) parts.push_back(std::move(base_rules));
  return parts;
}

Result<void> send_in_parts(netlink::Socket& socket, ByteView datagram) {
  const auto reply = socket.exchange(datagram, netlink::Until::sent);
  if (reply || datagram.size() <= kPartBytes) return batch_result(datagram, reply);
  const ByteView begin = datagram.first(kHeaderBytes);
  const ByteView end = datagram.last(kHeaderBytes);
  for (Bytes& part : split_operations({begin.end(), end.begin()})) {
    part.insert(part.begin(), begin.begin(), begin.end());
    part.insert(part.end(), end.begin(), end.end());
    SKIFF_CHECK(send_whole(socket, part));
  }
  return {};
}

// Waits for an RCU grace period, after which no packet is being evaluated with an earlier ruleset.
// With nohz_full, the kernel refuses; then only a packet that is delayed for a whole transaction
// can miss the rules.
void wait_for_packets() { (void)::syscall(SYS_membarrier, MEMBARRIER_CMD_GLOBAL, 0, 0); }

}  // namespace

// Sends a batch, with a temporary copy of the table if the batch replaces it.
class Committer {
 public:
  using Send = Result<void> (*)(netlink::Socket&, ByteView);
  Committer(netlink::Socket& socket, Send send) : socket_(socket), send_(send) {}

  Result<void> commit(Batch batch, std::size_t* bytes) {
    if (bytes != nullptr) *bytes = batch.size() + kHeaderBytes;
    if (!batch.replaces_) return send_(socket_, batch.finish());
    const std::string copy = batch.table_ + kCopySuffix;
    // The copy is larger, so the table may still fit if it does not. Other errors recur below.
    if (may_exist(batch.family_, batch.table_) && send_(socket_, renamed(batch, copy).finish()))
      wait_for_packets();
    const Bytes datagram = batch.finish();
    Result<void> replaced = send_(socket_, datagram);
    if (!may_exist(batch.family_, copy)) return replaced;
    wait_for_packets();
    Batch deletion(batch.family_, copy);
    deletion.write_deletion(copy);
    SKIFF_CHECK(send_(socket_, deletion.finish()));
    if (replaced) return {};
    // The kernel may have had no memory for the table beside the copy.
    wait_for_packets();
    return send_(socket_, datagram);
  }

 private:
  bool may_exist(Family family, const std::string& table) {
    const auto found = query(
        socket_,
        {.type = NFT_MSG_GETTABLE, .family = static_cast<std::uint8_t>(family), .table = table});
    return !found || !found->empty();
  }

  // The first attribute of every operation is the table's name.
  static Batch renamed(const Batch& batch, const std::string& table) {
    Batch copy(batch.family_, table);
    for (ByteView rest = batch.messages().subspan(kHeaderBytes); !rest.empty();) {
      nlmsghdr header{};
      std::memcpy(&header, rest.data(), sizeof header);
      nlattr name{};
      std::memcpy(&name, &rest[kHeaderBytes], sizeof name);
      copy.begin(NFNL_MSG_TYPE(header.nlmsg_type), header.nlmsg_flags);
      copy.writer_.attribute(name.nla_type, std::string_view(table));
      copy.writer_.raw(
          rest.first(header.nlmsg_len).subspan(kHeaderBytes + NLMSG_ALIGN(name.nla_len)));
      copy.writer_.end_message();
      rest = rest.subspan(header.nlmsg_len);
    }
    return copy;
  }

  netlink::Socket& socket_;
  Send send_;
};

Result<void> commit(netlink::Socket& socket, Batch batch, std::size_t* bytes) {
  return Committer(socket, send_whole).commit(std::move(batch), bytes);
}

Result<void> commit(Batch batch) {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return commit(*socket, std::move(batch));
}

Result<void> delete_table(Family family, const std::string& name) {
  Batch batch(family, name);
  batch.delete_table();
  return commit(std::move(batch));
}

Result<void> delete_ip_tables(const std::string& name) {
  SKIFF_CHECK(delete_table(Family::ipv4, name));
  return delete_table(Family::ipv6, name);
}

Result<void> commit_in_parts(netlink::Socket& socket, Batch batch, std::size_t* bytes) {
  return Committer(socket, send_in_parts).commit(std::move(batch), bytes);
}

Result<void> probe(netlink::Socket& socket) {
  const Reg a{0}, b{1}, c{2}, d{3};
  Batch batch(Family::ipv4, "skiff-probe");
  batch.add_table();
  batch.add_set({.name = "m", .key = {Part::mark, Part::mark}, .value = {Part::ipv4, Part::port}});
  batch.add_set({.name = "s", .key = {Part::ipv4}, .dynamic = true, .timeout = true, .size = 16});
  batch.add_chain("nat", BaseChain{"nat", Hook::prerouting, kPriorityDstnat});
  batch.add_chain("post", BaseChain{"nat", Hook::postrouting, kPrioritySrcnat});
  batch.add_chain("filter", BaseChain{"filter", Hook::forward, kPriorityFilter});
  batch.add_rule("nat", Rule()
                            .destination_type(a)
                            .compare_u32(Compare::eq, a, 2)
                            .random(2, b)
                            .random(2, a)
                            .map("m", a, c)
                            .dnat(Family::ipv4, c, d));
  batch.add_rule("nat", Rule()
                            .payload(Base::network, 12, 4, a)
                            .change_set(Rule::SetOp::update, "s", a, std::nullopt, 1000));
  batch.add_rule("post", Rule().masquerade());
  batch.add_rule("filter", Rule().ct_state(a).reject(Family::ipv4));
  batch.delete_table();
  auto result = commit(socket, std::move(batch));
  if (result) return {};
  Error e = result.error();
  if (e.code == Code::forbidden) {
    e.message = "nftables needs CAP_NET_ADMIN: run skiff as root";
  } else {
    e.code = Code::unavailable;
    e.message = fmt::format(
        "this kernel lacks nftables features required for Services ({}): enable CONFIG_NF_TABLES, "
        "NF_TABLES_IPV4, NFT_NAT, NFT_MASQ, NFT_NUMGEN, NFT_FIB_IPV4, NFT_REJECT and NFT_CT",
        e.message);
  }
  return e;
}

}  // namespace skiff::nft

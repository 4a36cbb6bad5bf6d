// Connection tracking over ctnetlink: reading flows of one protocol, removing single ones.
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>
#include <sys/socket.h>

#include "firewall/query.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {
namespace {

constexpr std::uint16_t conntrack_message_type(std::uint16_t kind) {
  return static_cast<std::uint16_t>(NFNL_SUBSYS_CTNETLINK << 8U | kind);
}

nfgenmsg conntrack_header(bool v6) {
  return {static_cast<std::uint8_t>(v6 ? AF_INET6 : AF_INET), NFNETLINK_V0, 0};
}

FlowTuple parse_tuple(const nft::Attributes& attributes, bool v6) {
  const nft::Attributes ip = attributes.nested(CTA_TUPLE_IP);
  const nft::Attributes ports = attributes.nested(CTA_TUPLE_PROTO);
  const auto address = [v6](ByteView data) {
    IpAddress out{v6, {}};
    std::copy_n(data.begin(), std::min(data.size(), out.bytes.size()), out.bytes.begin());
    return out;
  };
  FlowTuple tuple;
  tuple.source = address(ip.bytes(v6 ? CTA_IP_V6_SRC : CTA_IP_V4_SRC));
  tuple.destination = address(ip.bytes(v6 ? CTA_IP_V6_DST : CTA_IP_V4_DST));
  tuple.source_port = static_cast<std::uint16_t>(ports.number(CTA_PROTO_SRC_PORT));
  tuple.destination_port = static_cast<std::uint16_t>(ports.number(CTA_PROTO_DST_PORT));
  return tuple;
}

void write_tuple(Writer& w, std::uint16_t type, const FlowTuple& tuple, std::uint8_t protocol) {
  const bool v6 = tuple.source.v6;
  const auto nest = w.begin_nest(type);
  const auto ip = w.begin_nest(CTA_TUPLE_IP);
  w.attribute(v6 ? CTA_IP_V6_SRC : CTA_IP_V4_SRC, tuple.source.view());
  w.attribute(v6 ? CTA_IP_V6_DST : CTA_IP_V4_DST, tuple.destination.view());
  w.end_nest(ip);
  const auto proto = w.begin_nest(CTA_TUPLE_PROTO);
  w.u8(CTA_PROTO_NUM, protocol);
  w.be16(CTA_PROTO_SRC_PORT, tuple.source_port);
  w.be16(CTA_PROTO_DST_PORT, tuple.destination_port);
  w.end_nest(proto);
  w.end_nest(nest);
}

}  // namespace

Result<Conntrack> Conntrack::open() {
  Conntrack out;
  SKIFF_TRY(out.listing_, open_socket(Protocol::netfilter));
  SKIFF_TRY(out.removing_, open_socket(Protocol::netfilter));
  return out;
}

Result<void> Conntrack::for_each(bool v6, std::uint8_t protocol,
                                 const std::function<void(const Flow&)>& visit) {
  Writer w;
  w.begin_message(conntrack_message_type(IPCTNL_MSG_CT_GET), NLM_F_DUMP);
  w.header(conntrack_header(v6));
  w.end_message();
  const Result<Reply> reply = listing_->dump(w.bytes(), [&](const Message& m) {
    const auto attributes = nft::Attributes::of_message(m.payload);
    const nft::Attributes original = attributes.nested(CTA_TUPLE_ORIG);
    if (original.nested(CTA_TUPLE_PROTO).number(CTA_PROTO_NUM) != protocol) return;
    visit(
        {protocol, parse_tuple(original, v6), parse_tuple(attributes.nested(CTA_TUPLE_REPLY), v6)});
  });
  constexpr std::string_view kWhat = "failed to list flows";
  if (!reply) return annotate(reply.error(), kWhat);
  if (!reply->rejections.empty()) return kernel_error(reply->rejections.front(), kWhat);
  return {};
}

Result<void> Conntrack::remove(const Flow& flow) {
  Writer w;
  w.begin_message(conntrack_message_type(IPCTNL_MSG_CT_DELETE), NLM_F_ACK);
  w.header(conntrack_header(flow.original.source.v6));
  write_tuple(w, CTA_TUPLE_ORIG, flow.original, flow.protocol);
  SKIFF_CHECK(send_message(*removing_, w, Until::ack, "failed to delete a flow"));
  return {};
}

}  // namespace skiff::netlink

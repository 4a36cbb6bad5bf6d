#include "firewall/query.hpp"

#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>

#include <algorithm>
#include <cerrno>

namespace skiff::nft {

Attributes::Attributes(ByteView bytes) {
  netlink::for_each_attribute(bytes, [this](std::uint16_t type, ByteView value) {
    if (type < values_.size()) values_[type] = value;
  });
}

Attributes Attributes::of_message(ByteView payload) {
  return Attributes(payload.subspan(std::min(sizeof(nfgenmsg), payload.size())));
}

std::string Attributes::text(std::uint16_t type) const {
  const ByteView value = bytes(type);
  return {value.begin(), std::ranges::find(value, 0)};
}

std::uint32_t Attributes::number(std::uint16_t type) const {
  std::uint32_t value = 0;
  for (const std::uint8_t byte : bytes(type)) value = value << 8U | byte;
  return value;
}

std::vector<Attributes> Attributes::list(std::uint16_t type) const {
  std::vector<Attributes> members;
  netlink::for_each_attribute(
      bytes(type), [&](std::uint16_t, ByteView member) { members.emplace_back(member); });
  return members;
}

Result<std::vector<netlink::Message>> query(netlink::Socket& socket, const Query& request) {
  netlink::Writer w;
  w.begin_message(static_cast<std::uint16_t>(NFNL_SUBSYS_NFTABLES << 8U | request.type),
                  request.dump ? NLM_F_DUMP : NLM_F_ACK);
  w.header(nfgenmsg{request.family, NFNETLINK_V0, 0});
  if (!request.table.empty()) w.attribute(1, std::string_view(request.table));
  if (!request.name.empty()) w.attribute(2, std::string_view(request.name));
  w.end_message();
  SKIFF_TRY(auto reply,
            socket.exchange(w.bytes(), request.dump ? netlink::Until::done : netlink::Until::ack));
  if (!reply.rejections.empty() && reply.rejections.front().number != ENOENT) {
    return netlink::kernel_error(reply.rejections.front(), "failed to read the nftables ruleset");
  }
  return std::move(reply.messages);
}

}  // namespace skiff::nft

#include "skiff/lib/linux/bridge_port.hpp"

#include <linux/if_link.h>
#include <linux/neighbour.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <sys/socket.h>

namespace skiff::netlink {

Result<void> pin_bridge_port(Socket& route, int port, const MacAddress& mac) {
  Writer entry;
  entry.begin_message(RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE | NLM_F_ACK);
  ndmsg neighbour{};
  neighbour.ndm_family = AF_BRIDGE;
  neighbour.ndm_ifindex = port;
  neighbour.ndm_state = NUD_NOARP;  // "static"
  neighbour.ndm_flags = NTF_MASTER;
  entry.header(neighbour);
  entry.attribute(NDA_LLADDR, ByteView(mac));
  entry.end_message();

  Writer flags;
  flags.begin_message(RTM_SETLINK, NLM_F_ACK);
  ifinfomsg link{};
  link.ifi_family = AF_BRIDGE;
  link.ifi_index = port;
  flags.header(link);
  const auto nest = flags.begin_nest(IFLA_PROTINFO);
  flags.u8(IFLA_BRPORT_LEARNING, 0);
  flags.u8(IFLA_BRPORT_UNICAST_FLOOD, 0);
  flags.end_nest(nest);
  flags.end_message();

  for (const Writer* request : {&entry, &flags}) {
    SKIFF_TRY(const Reply reply, route.exchange(request->bytes(), Until::ack));
    if (reply.rejections.empty()) continue;
    return kernel_error(reply.rejections.front(), "failed to configure a bridge port");
  }
  return {};
}

}  // namespace skiff::netlink

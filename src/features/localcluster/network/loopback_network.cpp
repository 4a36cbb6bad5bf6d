#include "network/loopback_network.hpp"

#include <linux/rtnetlink.h>
#include <sys/socket.h>

#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::localcluster {
namespace {

// The route only makes the kernel choose the pod's address as the source. It is in the table
// "local", which has 127.0.0.0/8 and precedes all others.
Result<void> route_loopback_range(const std::string& netns_path, const Prefix& range) {
  SKIFF_TRY(auto route, netlink::Route::open(netns_path));
  SKIFF_TRY(const netlink::Link eth0, route.link("eth0"));
  netlink::Writer w;
  w.begin_message(RTM_NEWROUTE, NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE);
  w.header(rtmsg{.rtm_family = AF_INET,
                 .rtm_dst_len = range.length,
                 .rtm_table = RT_TABLE_LOCAL,
                 .rtm_protocol = RTPROT_STATIC,
                 .rtm_scope = RT_SCOPE_LINK,
                 .rtm_type = RTN_UNICAST});
  w.attribute(RTA_DST, range.address.view());
  w.u32(RTA_OIF, static_cast<std::uint32_t>(eth0.index));
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::route, netns_path));
  SKIFF_CHECK(netlink::send_message(*socket, w, netlink::Until::ack,
                                    "failed to add route to " + range.to_string()));
  return {};
}

// No packet with a loopback address leaves or enters the pod, so it needs no route_localnet, which
// would open its 127.0.0.1 to its neighbors.
Result<void> translate_loopback_range(const std::string& netns_path, const Prefix& range) {
  const nft::IpHeader ip;
  const nft::Reg address{0};
  nft::Rule rule;
  nft::match_range(rule, ip.destination, range, nft::Compare::eq, address)
      .payload(nft::Base::network, ip.destination, ip.size, address)
      .bitwise(address, address, netlink::Bytes{0, 0xff, 0xff, 0xff},
               netlink::Bytes{wellknown::routed_form(range.address).bytes[0], 0, 0, 0})
      .dnat(ip.family, address, std::nullopt);
  nft::Batch batch(ip.family, "skiff-loopback");
  batch.add_table();
  // After the redirection of a sidecar proxy, whose own connections are then translated.
  batch.add_chain("output", nft::BaseChain{"nat", nft::Hook::output, nft::kPriorityDstnat + 1});
  batch.add_rule("output", rule);
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::netfilter, netns_path));
  return nft::commit(*socket, std::move(batch));
}

class LoopbackNetwork final : public network::PodNetwork {
 public:
  LoopbackNetwork(Env env, network::PodNetwork& network, const Prefix& range)
      : env_(env), network_(network), range_(range) {}

  bool ready() const noexcept override { return network_.ready(); }
  Task<Result<void>> wait_ready() override { return network_.wait_ready(); }
  std::string not_ready_reason() const override { return network_.not_ready_reason(); }
  Task<Result<void>> detach(std::string sandbox_id) override {
    return network_.detach(std::move(sandbox_id));
  }

  Task<Result<network::PodAddress>> attach(network::Sandbox sandbox) override {
    const std::string path = sandbox.netns_path;
    SKIFF_CO_TRY(network::PodAddress address, co_await network_.attach(std::move(sandbox)));
    // A CRI runtime does not name the namespace.
    if (path.empty() || (address.address.v6 && !address.second)) co_return address;
    SKIFF_CO_CHECK(co_await env_.blocking->run([path, range = range_]() -> Result<void> {
      SKIFF_CHECK(route_loopback_range(path, range));
      return translate_loopback_range(path, range);
    }));
    co_return address;
  }

 private:
  Env env_;
  network::PodNetwork& network_;
  Prefix range_;
};

}  // namespace

std::unique_ptr<network::PodNetwork> make_loopback_network(Env env, network::PodNetwork& network) {
  Prefix range = *Prefix::parse(wellknown::kLocalNetworks);
  range.address = wellknown::loopback_form(range.address);
  return std::make_unique<LoopbackNetwork>(env, network, range);
}

}  // namespace skiff::localcluster

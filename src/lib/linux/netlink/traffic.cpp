// Bandwidth limits with the token bucket filter (tc-tbf(8)).
#include <linux/netlink.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>

#include <algorithm>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

Result<void> Route::limit_rate(int link, std::uint64_t bits_per_second) {
  // The largest packet that a link hands over at once must fit into the bucket.
  constexpr std::uint64_t kMaxPacket = 64U << 10U, kMaxBytes = 256U << 20U;
  const std::uint64_t bytes_per_second = std::max<std::uint64_t>(bits_per_second / 8, 1);
  const auto burst = static_cast<std::uint32_t>(
      std::clamp(bytes_per_second / 50, kMaxPacket, kMaxBytes));  // 20 ms of it
  tc_tbf_qopt options{};
  options.rate.linklayer = TC_LINKLAYER_ETHERNET;
  options.rate.rate =
      static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes_per_second, ~std::uint32_t{0}));
  options.limit =
      static_cast<std::uint32_t>(std::min(bytes_per_second / 40, kMaxBytes)) + burst;  // 25 ms more

  Writer w;
  w.begin_message(RTM_NEWQDISC, NLM_F_CREATE | NLM_F_REPLACE | NLM_F_ACK);
  tcmsg head{};
  head.tcm_ifindex = link;
  head.tcm_handle = 0x10000;
  head.tcm_parent = TC_H_ROOT;
  w.header(head);
  w.attribute(TCA_KIND, std::string_view("tbf"));
  const auto nest = w.begin_nest(TCA_OPTIONS);
  w.attribute(TCA_TBF_PARMS,
              ByteView(reinterpret_cast<const std::uint8_t*>(&options), sizeof options));
  w.attribute(TCA_TBF_RATE64, ByteView(reinterpret_cast<const std::uint8_t*>(&bytes_per_second),
                                       sizeof bytes_per_second));
  w.u32(TCA_TBF_BURST, burst);
  w.end_nest(nest);
  Result<void> done = submit(std::move(w), "failed to limit the rate of a link");
  if (done || done.error().code != Code::not_found) return done;
  return unavailable("this kernel cannot limit the rate of links: it lacks CONFIG_NET_SCH_TBF");
}

}  // namespace skiff::netlink

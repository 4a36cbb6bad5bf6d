#include "port_redirect.hpp"

#include <netinet/in.h>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::dns {
namespace {

constexpr std::uint32_t kSourcePortOffset = 0, kDestinationPortOffset = 2;
constexpr int kPriorityAfterFilters = 1000;
// NodeLocal DNSCache exempts replies from the usual port from connection tracking, which the
// replies to its own queries through another Service need.
constexpr int kPriorityAfterRaw = nft::kPriorityRaw + 10;

struct PortRewrite {
  const char* chain;
  nft::Hook hook;
  int priority;
  std::uint32_t address_offset, port_offset;
  std::uint16_t from, to;
};

netlink::Bytes port_bytes(std::uint16_t port) {
  return {static_cast<std::uint8_t>(port >> 8U), static_cast<std::uint8_t>(port)};
}

netlink::Bytes address_bytes(const netlink::IpAddress& address) {
  return {address.view().begin(), address.view().end()};
}

nft::Rule match_original_port(const PortRewrite& rewrite, const netlink::IpAddress& address,
                              std::uint8_t protocol) {
  const nft::Reg r{0};
  nft::Rule rule;
  rule.payload(nft::Base::network, rewrite.address_offset, nft::ip_header(address.v6).size, r)
      .compare(nft::Compare::eq, r, address_bytes(address))
      .meta(nft::Meta::l4proto, r)
      .compare(nft::Compare::eq, r, netlink::Bytes(1, protocol))
      .payload(nft::Base::transport, rewrite.port_offset, 2, r)
      .compare(nft::Compare::eq, r, port_bytes(rewrite.from));
  return rule;
}

nft::Rule rewrite_rule(const PortRewrite& rewrite, const netlink::IpAddress& address,
                       std::uint8_t protocol) {
  const nft::Reg r{0};
  const std::uint32_t checksum_offset = protocol == IPPROTO_TCP ? 16 : 6;
  nft::Rule rule = match_original_port(rewrite, address, protocol);
  rule.load(r, port_bytes(rewrite.to)).set_transport(rewrite.port_offset, 2, r, checksum_offset);
  return rule;
}

Result<void> commit_redirect(nft::Batch batch) {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::commit(*socket, std::move(batch));
}

nft::Batch redirect_batch(bool v6) { return {nft::ip_header(v6).family, "skiff-dns"}; }

}  // namespace

nft::Batch PortRedirect::install_batch() const {
  const nft::IpHeader ip = nft::ip_header(address_.v6);
  const PortRewrite queries{"queries",      nft::Hook::input,       kPriorityAfterFilters,
                            ip.destination, kDestinationPortOffset, port_,
                            kRedirectedPort};
  const PortRewrite replies{"replies", nft::Hook::output, kPriorityAfterRaw,
                            ip.source, kSourcePortOffset, kRedirectedPort,
                            port_};
  nft::Batch batch = redirect_batch(address_.v6);
  batch.replace_table();
  for (const PortRewrite& rewrite : {queries, replies}) {
    batch.add_chain(rewrite.chain, nft::BaseChain{"filter", rewrite.hook, rewrite.priority});
    batch.add_rule(rewrite.chain, rewrite_rule(rewrite, address_, IPPROTO_UDP));
    batch.add_rule(rewrite.chain, rewrite_rule(rewrite, address_, IPPROTO_TCP));
  }
  if (!pod_address_) return batch;
  // Before a service proxy, for which the Service's endpoint is its own address.
  batch.add_chain("pod", nft::BaseChain{"nat", nft::Hook::prerouting, nft::kPriorityDstnat - 10});
  for (const std::uint8_t protocol : {IPPROTO_UDP, IPPROTO_TCP}) {
    const nft::Reg r{0};
    nft::Rule rule = match_original_port(queries, address_, protocol);
    batch.add_rule("pod",
                   rule.load(r, address_bytes(*pod_address_)).dnat(ip.family, r, std::nullopt));
  }
  return batch;
}

Result<void> PortRedirect::install() const { return commit_redirect(install_batch()); }

Result<void> PortRedirect::remove() const {
  nft::Batch batch = redirect_batch(address_.v6);
  batch.delete_table();
  return commit_redirect(std::move(batch));
}

Result<void> PortRedirect::delete_stale_flows() const {
  SKIFF_TRY(auto conntrack, netlink::Conntrack::open());
  return conntrack.for_each(address_.v6, IPPROTO_UDP, [&](const netlink::Flow& flow) {
    const bool is_query =
        flow.original.destination == address_ && flow.original.destination_port == port_;
    if (is_query && flow.reply.source != pod_address_.value_or(address_))
      (void)conntrack.remove(flow);
  });
}

Task<void> PortRedirect::repair_on_change(Env env) const {
  nft::ExpectedTables expected;
  expected.record(install_batch());
  nft::RulesetWatcher watcher(env);
  for (;;) {
    const nft::Check check = co_await watcher.next();
    auto repair = [this, &expected, check]() -> Result<std::string> {
      SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
      SKIFF_TRY(std::string change, expected.compare(*socket, check));
      if (!change.empty()) SKIFF_CHECK(install());
      return change;
    };
    const Result<std::string> change = co_await env.blocking->run(std::move(repair));
    if (!change) {
      log::warn("dns", "failed to verify the nftables rules", {{"error", change.error()}});
      watcher.postpone();
      continue;
    }
    if (check == nft::Check::contents) watcher.checked(expected.size(), *change);
    if (change->empty()) continue;
    log::warn("dns", "restored the nftables rules, which were changed externally",
              {{"change", *change}});
  }
}

}  // namespace skiff::dns

// The service proxy's netlink calls. All block.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "nftables/conntrack.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/nft_drift.hpp"

namespace skiff::proxy {

// The netlink sockets, opened when first needed; used by one blocking call at a time.
struct Kernel {
  std::unique_ptr<netlink::Socket> netfilter;
  std::optional<netlink::Conntrack> conntrack;
  nft::ExpectedTables expected;

  Result<std::size_t> apply(nft::Batch batch) {
    if (!netfilter) {
      SKIFF_TRY(netfilter, netlink::open_socket(netlink::Protocol::netfilter));
    }
    std::size_t bytes = 0;
    expected.record(batch);
    auto result = nft::commit_in_parts(*netfilter, std::move(batch), &bytes);
    if (!result) {
      netfilter.reset();
      return result.error();
    }
    return bytes;
  }

  Result<std::string> compare(nft::Check check) {
    if (!netfilter) {
      SKIFF_TRY(netfilter, netlink::open_socket(netlink::Protocol::netfilter));
    }
    return expected.compare(*netfilter, check);
  }

  // Removes a previous run's nftables table, if any, before the userspace proxy starts.
  void remove_table(const std::string& name) {
    for (const bool v6 : {false, true}) {
      nft::Batch batch(nft::ip_header(v6).family, name);
      batch.delete_table();
      (void)apply(std::move(batch));
    }
  }

  Result<std::size_t> clear_conntrack(bool v6, const std::vector<UdpFrontends>& frontends) {
    if (!conntrack) {
      SKIFF_TRY(conntrack, netlink::Conntrack::open());
    }
    return delete_stale(*conntrack, v6, frontends);
  }
};

}  // namespace skiff::proxy

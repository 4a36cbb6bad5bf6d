#include "skiff/node/network/masquerading.hpp"

#include "skiff/lib/linux/nftables.hpp"

namespace skiff::network {

bool can_masquerade() {
  nft::Batch batch(nft::Family::ipv4, "skiff-probe");
  batch.add_table();
  batch.add_chain("post", nft::BaseChain{"nat", nft::Hook::postrouting, nft::kPrioritySrcnat});
  batch.add_rule("post", nft::Rule().masquerade());
  batch.delete_table();
  return nft::commit(std::move(batch)).has_value();
}

std::string limits_without_service_rules() {
  return std::string("Services use the userspace proxy, which hides clients' addresses, ") +
         (can_masquerade() ? "" : "pod egress is not masqueraded, ") +
         "and pods selected by a NetworkPolicy cannot run";
}

}  // namespace skiff::network

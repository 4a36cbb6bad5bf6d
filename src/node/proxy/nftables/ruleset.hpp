// The service proxy's nftables layout, and the entries for one Service port. Pure functions.
//
//   prerouting, output (nat) -> services: masquerade marks, then a frontend map gives the pool and
//                               its size; the picker for pools of that size takes over
//   pickers, one chain per size -> pick a random index, find the endpoint in `endpoints`, dnat;
//                               to the frontend's target port, if it shares another port's pool
//   fallbacks                -> dnat to the pool's first endpoint, if a commit changed the pool
//                               while the packet was evaluated
//   postrouting (nat)        -> masquerade marked and hairpin traffic
//   forward, input, output   -> refuse or drop new connections to services without endpoints
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "model/services.hpp"
#include "skiff/lib/linux/firewall.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/nft_state.hpp"
#include "skiff/node/proxy/proxy.hpp"

namespace skiff::proxy {

using nft::Changes;
using nft::ElementValue;
using nft::Items;
using nft::RulesetState;
using nft::RulesPtr;
using nft::Slot;

using firewall::kMasqueradeMark;

// The frontend types, each with a map: by address, by node port; the local ones are for clients
// from outside under externalTrafficPolicy Local.
enum class FrontendKind : std::uint8_t { service_ips, node_ports, local_ips, local_node_ports };
std::string_view name_of(FrontendKind frontend);  // the map's name too
bool by_node_port(FrontendKind frontend);

// All that a picker needs to know of a pool.
struct PoolShape {
  std::uint32_t count = 0;
  std::uint32_t affinity_seconds = 0;  // 0: no affinity
};
std::string picker_map(FrontendKind frontend);
std::string picker_name(FrontendKind frontend, const PoolShape& shape);

// The pickers' rules, cached by pool shape while they are in use.
class Pickers {
 public:
  explicit Pickers(bool v6 = false) : ip_(nft::ip_header(v6)) {}
  RulesPtr get(FrontendKind frontend, const PoolShape& shape);
  // The chains of the cached pickers that a pool is likely to need again: those for small pools
  // without affinity. They stay cached while the result exists.
  Items reusable() const;

 private:
  struct Picker {
    PoolShape shape;
    RulesPtr rules;
  };

  nft::IpHeader ip_;
  std::map<std::string, Picker> cache_;
};

// Orders `wanted` so that targets of `before` keep their index as far as possible, and few elements
// change. Gaps are filled with new targets, then from the end.
std::vector<Target> reorder_targets(const std::vector<Target>& before,
                                    const std::vector<Target>& wanted);

// Replaces an IP family's table with one that has no Services.
void write_base_rules(nft::Batch& batch, const Options& options, const nft::IpHeader& ip);

// Returns the nftables entries of the pools, given any of the ports that share them.
Items pool_items_of(const SharedPools& pools, const ServicePort& port, Pickers& pickers);
// Returns the other entries of a Service port. A `target_port` other than 0 replaces the ports in
// the pools.
Items items_of(const ServicePort& port, const SharedPools& pools, std::uint16_t target_port,
               Pickers& pickers);
// All entries of a hostPort; `pool` holds its target.
Items items_of(const HostPort& port, const Pool& pool, Pickers& pickers);

}  // namespace skiff::proxy

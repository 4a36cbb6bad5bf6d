// Keeps pod traffic working beside the host's firewall (skiff/lib/linux/firewall.hpp). What only an
// administrator can change is logged and published in the Node's annotations, for `skiff status`.
//
// Use only on the event loop; the inspection runs in env.blocking.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/firewall.hpp"

namespace skiff::network {

inline constexpr const char* kFirewallProblemAnnotation = "skiff.io/firewall-problem";
inline constexpr const char* kFirewallCommandAnnotation = "skiff.io/firewall-command";

class HostFirewall {
 public:
  // Gets the Node informer, so construct before the factory's start(). `client` has this node's
  // identity and must outlive this object. `nftables` is false if the host lacks nftables.
  HostFirewall(Env env, client::Client& client, client::InformerFactory& informers,
               std::string node_name, firewall::PodTraffic traffic, bool nftables);
  ~HostFirewall();

  // Spawns tasks that end when the group is cancelled. *this must outlive the group.
  void start(TaskGroup& group);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::network

// Keeps pod traffic working beside the host's firewall (skiff/lib/linux/firewall.hpp).
//
// Use only on the node's strand; iptables runs in env.blocking.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/firewall.hpp"

namespace skiff::network {

class HostFirewall {
 public:
  // Gets the Node informer, so construct before the factory's start(). `nftables` is false if the
  // host lacks nftables.
  HostFirewall(Env env, client::InformerFactory& informers, std::string node_name,
               firewall::PodTraffic traffic, bool nftables);
  ~HostFirewall();

  // Spawns tasks that end when the group is cancelled. *this must outlive the group.
  void start(TaskGroup& group);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::network

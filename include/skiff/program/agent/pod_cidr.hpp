// This node's pod CIDRs, from its Node's spec.podCIDRs (set by the nodeipam controller). They are
// cached in a file, so that a server can start while the cluster is unreachable.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::agent {

class PodCidr {
 public:
  // Sets up the pod network with one CIDR per family. Called again if the CIDRs change.
  using Open = std::function<Task<Result<void>>(netlink::Ranges)>;

  // Gets the Node informer, so construct before the factory's start(). All references outlive
  // this.
  PodCidr(Env env, client::Client& client, client::InformerFactory& informers,
          std::string node_name, std::string file, Open open);

  // Calls `open` with the cached CIDRs, or else the Node's, if any, so that pods need not wait
  // after a restart. Returns its error.
  Task<Result<void>> begin();
  // Follows the Node in `group`, which *this outlives.
  void start(TaskGroup& group);

 private:
  netlink::Ranges load_saved() const;  // empty if none are saved
  Task<void> save(netlink::Ranges ranges);
  void on_node_changed(api::corev1::Node node);
  Task<void> follow();

  Env env_;
  client::Client& client_;
  client::TypedInformer<api::corev1::Node> nodes_;
  std::string node_name_;
  std::string file_;
  Open open_;
  Signal changed_;
  netlink::Ranges desired_;
  netlink::Ranges current_;
};

// Returns a Node's pod CIDRs.
netlink::Ranges pod_cidrs_of(api::corev1::Node node);

}  // namespace skiff::agent

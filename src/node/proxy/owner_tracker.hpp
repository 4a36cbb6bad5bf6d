// Tracks the addresses and ports that external IPs, load balancers and host ports must not take.
// Use on the node's strand.
#pragma once

#include "model/local_node.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/node/proxy/proxy.hpp"

namespace skiff::proxy {

class OwnerTracker {
 public:
  // Adds handlers to the informers. `pods` are this node's. `options` must outlive this object.
  OwnerTracker(Env env, const Options& options, client::TypedInformer<corev1::Service> services,
               client::TypedInformer<discoveryv1::EndpointSlice> slices,
               client::TypedInformer<corev1::Pod> pods);

  // Whether the host's listeners matter. The kernel does not report their changes.
  bool needs_listeners() const;
  // Reads the host's addresses and listeners. A failure is logged, and counts as a change.
  Task<void> read_host();
  // Whether an object has changed in a way that calls for read_host() and apply().
  bool take_changed() { return std::exchange(changed_, false); }
  LocalNode apply(LocalNode node) const;

 private:
  Env env_;
  const Options& options_;
  client::TypedInformer<corev1::Service> services_;
  client::TypedInformer<corev1::Pod> pods_;
  bool changed_ = true;
  std::set<IpAddress> addresses_;
  std::set<Target> listeners_;
  std::set<Target> apiservers_;
};

}  // namespace skiff::proxy

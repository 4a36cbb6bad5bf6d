// Maintains the Service of each Gateway that has own ports (config/gateway_ports.hpp), and its
// EndpointSlices, which list the nodes that have opened those ports. Use only on the controllers'
// strand.
#pragma once

#include "config/gateway.hpp"
#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/views/discovery.hpp"

namespace skiff::ingress {

class GatewayServices {
 public:
  // Gets informers, so construct before the factory's start().
  GatewayServices(client::Client& client, client::InformerFactory& informers);

  Task<void> wait_synced() const { return slices_.wait_synced(); }

  // Returns the Service's cluster IP. `result` has own ports, and outlives the call.
  Task<Result<std::string>> sync(Ptr<gatewayv1::Gateway> gateway, const GatewayResult* result,
                                 client::Outcome* outcome) const;
  // Deletes the Service of a Gateway that needs none, and succeeds if there is none.
  Task<Result<void>> remove(Ptr<gatewayv1::Gateway> gateway, client::Outcome* outcome) const;

 private:
  Task<Result<void>> sync_slices(Ptr<corev1::Service> service, const GatewayResult* result,
                                 client::Outcome* outcome) const;

  client::CachedResource<corev1::Service> services_;
  client::CachedResource<api::discoveryv1::EndpointSlice> slices_;
  client::TypedInformer<corev1::Node> nodes_;
};

}  // namespace skiff::ingress

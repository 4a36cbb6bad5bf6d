// The cluster DNS zone, served from the Service and EndpointSlice informers. (Kubernetes DNS-Based
// Service Discovery, schema 1.1.0; pod records as in the Kubernetes documentation.)
//
//   web.shop.svc.cluster.local               the cluster IP; headless: every ready endpoint
//   db-0.db.shop.svc.cluster.local           an endpoint by its host name, or 10-42-0-7 without one
//   _http._tcp.web.shop.svc.cluster.local    SRV: port and target
//   10-42-0-7.shop.pod.cluster.local         A: 10.42.0.7
//   4.3.43.10.in-addr.arpa                   PTR: reverse lookup; below ip6.arpa too
#pragma once

#include "message.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/node/dns/dns.hpp"

namespace skiff::dns {

class Zone {
 public:
  // Adds indexes to the informers, so construct before they start.
  Zone(client::InformerFactory& informers, Name domain, const Options& options);

  // Returns true if the zone is authoritative for this name.
  bool owns(const Name& name) const;
  // Adds the answer to `reply`, which is authoritative. A CNAME is not followed.
  void answer(const Question& question, Message& reply) const;

 private:
  class Lookup;

  client::TypedInformer<api::corev1::Service> services_;
  client::TypedInformer<api::discoveryv1::EndpointSlice> slices_;
  Name domain_;
  std::vector<netlink::IpAddress> addresses_;  // of the server
  netlink::Ranges cluster_cidr_, service_cidr_;
};

}  // namespace skiff::dns

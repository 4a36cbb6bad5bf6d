// Peer-to-peer image mirror: fetches layers from other nodes, so that a registry serves each layer
// only once. Candidate peers are chosen from Node status, and layers are verified by digest.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Returns the addresses ("https://10.0.0.2:10250") of ready, non-virtual nodes other than
// `own_name`, starting with those that report the image. Pure.
std::vector<std::string> peers_for(const std::string& image,
                                   const std::vector<Ptr<corev1::Node>>& nodes,
                                   const std::string& own_name);

class PeerImageMirror {
 public:
  // `nodes` is read only before request_layer() first suspends.
  PeerImageMirror(Env env, client::TypedInformer<corev1::Node> nodes, const Options& options);

  // Implements `runtime::PeerLayerFetcher`. Fails with not_found if no peer has the layer or `self`
  // is null. `self` is held because a pull may outlive the kubelet.
  static Task<Result<std::unique_ptr<http::ResponseStream>>> request_layer(
      std::shared_ptr<PeerImageMirror> self, std::string image, runtime::LayerDigests layer,
      std::uint64_t offset);
  Result<void> set_tls(std::string ca_pem, http::TlsIdentity identity);

 private:
  std::vector<std::string> candidates(const std::string& image) const;

  Env env_;
  client::TypedInformer<corev1::Node> nodes_;
  std::string own_name_;
  http::TlsClientOptions tls_;
  http::Client http_;
  std::map<std::string, TimePoint> unreachable_;  // unreachable peers, skipped until this time
};

// Null in an upstream cluster. Call before `informers` starts.
std::shared_ptr<PeerImageMirror> make_peer_mirror(Env env, client::InformerFactory& informers,
                                                  const Options& options);

}  // namespace skiff::kubelet

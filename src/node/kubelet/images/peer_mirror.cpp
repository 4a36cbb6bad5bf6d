#include "images/peer_mirror.hpp"

#include <algorithm>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"

namespace skiff::kubelet {

namespace {

constexpr std::size_t kMaxPeers = 4;
constexpr Duration kUnreachablePeriod = 5min;
constexpr Duration kConnectTimeout = 1s;  // a slower peer is no better than the registry
constexpr Duration kResponseTimeout = 3s;

bool has_image(corev1::Node node, const std::string& image) {
  for (const corev1::ContainerImage entry : node.status().images()) {
    for (const auto& text : entry.names()) {
      const char next = text.size() > image.size() ? text.view()[image.size()] : ' ';
      if (text.starts_with(image) && (next == ':' || next == '@')) return true;
    }
  }
  return false;
}

std::string url_of(corev1::Node node) {
  for (const corev1::NodeAddress address : node.status().addresses()) {
    if (address.type() != "InternalIP") continue;
    const auto& ip = address.address();
    const auto endpoint = node.status().daemon_endpoints().kubelet_endpoint();
    const std::int64_t port = endpoint.is_set() ? endpoint.port() : 10250;
    return "https://" + join_host_port(ip, port);
  }
  return "";
}

}  // namespace

std::vector<std::string> peers_for(const std::string& image,
                                   const std::vector<Ptr<corev1::Node>>& nodes,
                                   const std::string& own_name) {
  std::vector<std::string> with_image;
  std::vector<std::string> others;
  for (const Ptr<corev1::Node>& node : nodes) {
    if (node->name() == own_name || wellknown::is_virtual(node->json()) || !api::is_ready(*node))
      continue;
    std::string url = url_of(*node);
    if (url.empty()) continue;
    (has_image(*node, image) ? with_image : others).push_back(std::move(url));
  }
  with_image.insert(with_image.end(), others.begin(), others.end());
  return with_image;
}

PeerImageMirror::PeerImageMirror(Env env, client::TypedInformer<corev1::Node> nodes,
                                 const Options& options)
    : env_(env),
      nodes_(nodes),
      own_name_(options.node_name),
      tls_{options.tls.client_ca_pem, options.client_identity},
      http_(env, {.tls = tls_, .connect_timeout = kConnectTimeout}) {}

Result<void> PeerImageMirror::set_tls(std::string ca_pem, http::TlsIdentity identity) {
  tls_.ca_pem = std::move(ca_pem);
  tls_.identity = std::move(identity);
  return http_.set_tls(tls_);
}

std::vector<std::string> PeerImageMirror::candidates(const std::string& image) const {
  std::vector<Ptr<corev1::Node>> nodes = nodes_.list();
  // Start at a random peer to spread the load.
  if (!nodes.empty()) {
    const auto first = static_cast<std::ptrdiff_t>(env_.random->below(nodes.size()));
    std::rotate(nodes.begin(), nodes.begin() + first, nodes.end());
  }
  std::vector<std::string> urls = peers_for(image, nodes, own_name_);
  const TimePoint now = env_.clock->now();
  std::erase_if(urls, [&](const std::string& url) {
    const auto skipped = unreachable_.find(url);
    return skipped != unreachable_.end() && skipped->second > now;
  });
  if (urls.size() > kMaxPeers) urls.resize(kMaxPeers);
  return urls;
}

Task<Result<std::unique_ptr<http::ResponseStream>>> PeerImageMirror::request_layer(
    std::shared_ptr<PeerImageMirror> self, std::string image, runtime::LayerDigests layer,
    std::uint64_t offset) {
  const std::vector<std::string> urls = self ? self->candidates(image) : std::vector<std::string>();
  for (const std::string& url : urls) {
    auto response = co_await self->http_.stream(
        {.url = fmt::format("{}/images/layers/{}/{}?from={}&image={}", url, layer.diff_id,
                            layer.digest, offset, http::percent_encode(image)),
         .timeout = kResponseTimeout});
    if (!response) {
      const TimePoint now = self->env_.clock->now();
      std::erase_if(self->unreachable_, [&](const auto& peer) { return peer.second <= now; });
      self->unreachable_[url] = now + kUnreachablePeriod;
    } else if ((*response)->status() == 200 || (*response)->status() == 206) {
      co_return std::move(*response);
    }
  }
  co_return Error{Code::not_found, "no other node has the layer"};
}

std::shared_ptr<PeerImageMirror> make_peer_mirror(Env env, client::InformerFactory& informers,
                                                  const Options& options) {
  if (options.upstream_cluster) return nullptr;
  const client::TypedInformer<corev1::Node> nodes(informers);
  return std::make_shared<PeerImageMirror>(env, nodes, options);
}

}  // namespace skiff::kubelet

#include "images/peer_mirror.hpp"

#include <algorithm>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/simulated_node.hpp"

namespace skiff::kubelet {

using api::ObjectPtr;
using api::Value;

namespace {

constexpr std::size_t kMaxPeers = 4;
constexpr Duration kIdleTimeout = 5min;
constexpr Duration kConnect = 1s;  // further away than that the registry is as good
constexpr Duration kResponseTimeout = 3s;

http::ClientOptions client_options(const http::TlsClientOptions& tls) {
  http::ClientOptions out;
  out.tls = tls;
  out.connect_timeout = kConnect;
  return out;
}

bool names_image(const Value& node, const std::string& image) {
  for (const Value& entry : node["status"]["images"].items()) {
    for (const Value& name : entry["names"].items()) {
      const std::string& text = name.as_string();
      const char next = text.size() > image.size() ? text[image.size()] : ' ';
      if (text.starts_with(image) && (next == ':' || next == '@')) return true;
    }
  }
  return false;
}

std::string url_of(const Value& node) {
  for (const Value& a : node["status"]["addresses"].items()) {
    if (a["type"].as_string() != "InternalIP") continue;
    const std::string& ip = a["address"].as_string();
    const auto port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_int(10250);
    const std::string host = ip.find(':') == std::string::npos ? ip : "[" + ip + "]";
    return "https://" + host + ":" + std::to_string(port);
  }
  return "";
}

}  // namespace

std::vector<std::string> peers_for(const std::string& image, const std::vector<ObjectPtr>& nodes,
                                   const std::string& own) {
  std::vector<std::string> likely;
  std::vector<std::string> others;
  for (const ObjectPtr& node : nodes) {
    const Value& n = node->root();
    if (node->name() == own || api::is_simulated(n) || !api::is_ready(n)) continue;
    std::string url = url_of(n);
    if (url.empty()) continue;
    (names_image(n, image) ? likely : others).push_back(std::move(url));
  }
  likely.insert(likely.end(), others.begin(), others.end());
  return likely;
}

PeerImageMirror::PeerImageMirror(Env env, const client::Informer& nodes, const Options& options)
    : env_(env),
      nodes_(nodes),
      own_name_(options.node_name),
      tls_{options.tls.client_ca_pem, options.as_client},
      http_(env, client_options(tls_)) {}

Result<void> PeerImageMirror::set_tls(std::string ca_pem, http::TlsIdentity identity) {
  tls_.ca_pem = std::move(ca_pem);
  tls_.identity = std::move(identity);
  return http_.set_tls(tls_);
}

std::vector<std::string> PeerImageMirror::candidates(const std::string& image) const {
  std::vector<ObjectPtr> nodes;
  for (const auto& [key, node] : nodes_.all()) nodes.push_back(node);
  // Start at a random peer to spread the load.
  if (!nodes.empty()) {
    const auto first = static_cast<std::ptrdiff_t>(env_.random->below(nodes.size()));
    std::rotate(nodes.begin(), nodes.begin() + first, nodes.end());
  }
  std::vector<std::string> urls = peers_for(image, nodes, own_name_);
  const TimePoint now = env_.clock->now();
  std::erase_if(urls, [&](const std::string& url) {
    const auto silent = silent_.find(url);
    return silent != silent_.end() && silent->second > now;
  });
  if (urls.size() > kMaxPeers) urls.resize(kMaxPeers);
  return urls;
}

Task<Result<std::unique_ptr<http::ResponseStream>>> PeerImageMirror::try_allocate(
    std::shared_ptr<PeerImageMirror> self, std::string image, runtime::LayerName layer,
    std::uint64_t offset) {
  const std::vector<std::string> urls = self ? self->candidates(image) : std::vector<std::string>();
  for (const std::string& url : urls) {
    http::ClientRequest request;
    request.url = url + "/images/layers/" + layer.diff_id + "/" + layer.packed +
                  "?from=" + std::to_string(offset) + "&image=" + http::percent_encode(image);
    request.timeout = kResponseTimeout;
    auto response = co_await self->http_.stream(std::move(request));
    if (!response) {
      self->silent_[url] = self->env_.clock->now() + kIdleTimeout;
    } else if ((*response)->status() == 200 || (*response)->status() == 206) {
      co_return std::move(*response);
    }
  }
  co_return Error{Code::not_found, "no other node has the layer"};
}

}  // namespace skiff::kubelet

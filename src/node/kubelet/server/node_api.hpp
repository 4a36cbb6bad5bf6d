// The kubelet's HTTPS API, used by the API server (logs, streams), monitoring and other nodes.
#pragma once

#include <functional>
#include <string>

#include "common/api_types.hpp"
#include "pod/log_reader.hpp"
#include "server/auth.hpp"
#include "server/streams.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "stats/stats.hpp"

namespace skiff::kubelet {

class NodeApi final : public http::Handler {
 public:
  using ListPods = std::function<std::vector<PodPtr>()>;
  NodeApi(Env env, client::Client& client, const Options& options, runtime::Runtime& runtime,
          runtime::ImageService& images, VolumeManager& volumes, NodeStreams::FindPod find,
          ListPods list);

  Task<void> handle(http::Request request, http::Exchange& exchange) override;
  http::Authentication authenticate(const http::Request& header) override {
    return auth_.authenticate(header);
  }

  // Until this is called, requests for pods wait, because running pods have no worker yet.
  void mark_pods_adopted();

 private:
  Task<void> wait_for_adoption();
  Task<void> handle_read(http::Request request, http::Exchange& exchange);
  Task<void> container_log(http::Request request, http::Exchange& exchange);
  Task<http::Response> metrics(std::string path);
  std::string probe_metrics() const;
  Task<http::Response> released_volumes();

  Env env_;
  const Options& options_;
  KubeletAuth auth_;
  runtime::ImageService& images_;
  NodeStreams::FindPod find_;
  ListPods list_;
  StatsProvider stats_;
  IsolatedCalls storage_{env_};
  NodeStreams streams_;
  bool pods_adopted_ = false;
  Signal adoption_{env_.executor};
};

// Parses the query of /containerLogs. Fails with bad_request on an invalid value.
Result<LogOptions> parse_log_options(const http::Query& query, WallTime now);

// The body of /configz: the effective settings as a KubeletConfiguration
// (kubelet.config.k8s.io/v1beta1), in {"kubeletconfig": {...}}. Pure.
api::Value configz(const Options& options);

}  // namespace skiff::kubelet

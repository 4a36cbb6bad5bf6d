#include "cluster_release.hpp"

#include <algorithm>

#include "skiff/api/emulation.hpp"
#include "skiff/api/views/diagnostics.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::agent {
namespace {

constexpr Duration kReleaseCheckInterval = 60s;

Task<Result<api::Release>> request_release(client::HttpClient* client) {
  SKIFF_CO_TRY(const http::ClientResponse response,
               co_await client->request({.url = "/version", .timeout = 10s}));
  SKIFF_CO_TRY(const api::Value document, api::parse_json(response.body));
  const api::diagnosticsv1::VersionInfo version(document);
  // The gitVersion of a kube-apiserver is that of its binary, whatever it emulates.
  const std::string& emulated = version.emulation_minor();
  co_return api::release_of(emulated.empty() ? version.git_version() : "1." + emulated);
}

}  // namespace

Task<void> follow_cluster_release(Env env, client::HttpClient* client) {
  for (Backoff backoff(1s, kReleaseCheckInterval);;) {
    const Result<api::Release> cluster_release = co_await request_release(client);
    if (cluster_release) {
      api::Emulation nearest;
      nearest.release = std::clamp(*cluster_release, api::kOldestRelease, api::kNewestRelease);
      if (nearest.release != api::release() && api::emulate(nearest)) {
        log::info("agent", "following the cluster's Kubernetes version",
                  {{"version", nearest.release.text()}});
      }
    }
    const Duration pause = cluster_release ? kReleaseCheckInterval : backoff.next();
    co_await env.clock->sleep_for(pause);
  }
}

}  // namespace skiff::agent

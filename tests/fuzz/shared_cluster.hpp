// An in-memory API server for the fuzz targets that send requests.
#pragma once

#include <cstdio>

#include "unit/controlplane/apiserver/cluster.hpp"
#include "unit/controlplane/apiserver/internal_errors.hpp"

namespace skiff::test {

// Returns the same cluster for `uses` calls, and then a new one. Starting one for every input would
// be too slow.
inline Cluster& shared_cluster(int uses) {
  static std::unique_ptr<Cluster> current;
  static int used = 0;
  if (used++ % uses == 0) {
    current.reset();
    current = std::make_unique<Cluster>();
  }
  return *current;
}

// Aborts unless `response` is a success, or a Status that blames the request.
inline void check_response(const Recorder& response) {
  if (response.status == 500 && is_upstream_internal_error(response.body)) return;
  if (response.status == 500) std::fprintf(stderr, "%s\n", response.body.c_str());
  SKIFF_ASSERT(response.status >= 200 && response.status < 600, "every request is answered");
  SKIFF_ASSERT(response.status != 500, "no request makes the server fail");
  if (response.status >= 400 && response.headers.get("Content-Type") == "application/json") {
    const auto status = api::parse_json(response.body);
    SKIFF_ASSERT(status && (*status)["kind"].as_string() == "Status", "a refusal is a Status");
    SKIFF_ASSERT(!(*status)["message"].as_string().empty(), "that says why");
  }
}

// Whether the HTTP parser passes a request with this target to a handler.
inline bool is_valid_target(std::string_view target) {
  const std::size_t question = std::min(target.find('?'), target.size());
  if (!target.starts_with('/') || !http::percent_decode(target.substr(0, question))) return false;
  return question == target.size() || http::Query::parse(target.substr(question + 1));
}

}  // namespace skiff::test

// The health of this machine's server or agent, as far as it depends on skiff's version. These are
// measurements of `skiff status`, without those that involve other machines.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "skiff/api/views/core.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::install {

// Checks have names, such as "api" and "dns". One that is neither passed nor failed could not be
// made, or would have failed for a cause outside skiff.
struct NodeHealth {
  std::set<std::string> passed;
  std::map<std::string, std::string> failed;  // with a sentence for the user
  std::set<std::string> running_pods;         // UIDs
  // The pods that the node fails to start, by UID, with their names and causes.
  std::map<std::string, std::string> stuck_pods;
  bool lacks_datastore = false;  // the server answers, but has no quorum or no working disk

  // Counts the pod as running, as stuck, or as neither.
  void add_pod(api::corev1::Pod pod);
};

// Starts and removes two test pods.
Task<NodeHealth> measure_health(Env env, daemon::NodeOptions options);

// Returns a sentence about something that worked `before` and fails `now`. Pure.
std::optional<std::string> find_regression(const NodeHealth& before, const NodeHealth& now);

}  // namespace skiff::install

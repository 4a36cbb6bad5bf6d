// The responses that clients of the Kubernetes API received, and their comparison with the commits.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "checker.hpp"

namespace skiff::sim {

// All objects are in the namespace `default`.
inline constexpr std::size_t kSecretQuota = 3;  // of the only ResourceQuota
// The pods ROUND-0, ROUND-1 and so on share a PodDisruptionBudget that allows one eviction.
inline constexpr int kPodsPerBudget = 3;

// A version of a ConfigMap.
struct ApiVersion {
  std::string name;
  store::Revision revision = 0;
  std::string value;
  bool deleted = false;
  bool operator==(const ApiVersion&) const = default;
};

// A request for ConfigMaps that got a definite answer.
struct ApiCall {
  enum class Verb : std::uint8_t { get, list, watch, create, update, patch, remove, remove_all };
  Verb verb = Verb::get;
  std::string name;
  std::string value;             // to write
  store::Revision expected = 0;  // update: its precondition, or 0; watch: where it resumes
  std::string description;       // for reports
  // Calls are recorded as they end. This many had ended when it began.
  std::size_t predecessors = 0;
  store::Revision newest = 0;  // the newest committed revision when it ended

  int status = 0;
  store::Revision list_revision = 0;
  std::vector<ApiVersion> returned;  // the object, the items or the events
};
using ApiHistory = std::vector<ApiCall>;

// Reports the first violation of each check to `world`. Call when all servers have stopped.
void check_api_history(const ApiHistory& history, const Checker& checker, World& world);

}  // namespace skiff::sim

// HTTP scheduler extenders ("Scheduler Extender", extender/v1). They are called after the plugins,
// with the remaining feasible nodes.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "framework.hpp"
#include "skiff/http/client.hpp"
#include "skiff/scheduler/configuration.hpp"
#include "skiff/scheduler/pod_info.hpp"

namespace skiff::scheduler {

// A node as sent to extenders.
struct Candidate {
  std::string name;
  api::ObjectPtr node;
};

class Extender {
 public:
  Extender(Env env, ExtenderOptions options);

  bool is_interested(const PodInfo& pod) const;
  const ExtenderOptions& options() const noexcept { return options_; }

  struct Filtered {
    std::vector<std::string> nodes;  // that are left
    std::map<std::string, std::size_t> reasons;
  };
  // All of them when it does not filter, or does not answer and may be ignored.
  Task<Result<Filtered>> filter(PodInfoPtr pod, std::vector<Candidate> nodes);
  // Returns scores by node, on the same scale as plugin scores; empty if the extender fails.
  Task<std::map<std::string, std::int64_t>> prioritize(PodInfoPtr pod,
                                                       std::vector<Candidate> nodes);
  // Returns the preemption candidates that the extender accepts, with its victims. Returns all if
  // it has no preemptVerb, or is unreachable and ignorable.
  Task<Result<VictimsByNode>> preempt(PodInfoPtr pod, VictimsByNode ways, const Snapshot* snapshot);
  // Whether it has bound the pod: those without a bindVerb never do.
  Task<Result<bool>> bind(PodInfoPtr pod, std::string node);

 private:
  Task<Result<api::Value>> send_request(std::string verb, api::Value body);
  api::Value arguments(const PodInfo& pod, const std::vector<Candidate>& nodes) const;

  ExtenderOptions options_;
  http::Client client_;
};

}  // namespace skiff::scheduler

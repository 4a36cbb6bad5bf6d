// HTTP scheduler extenders ("Scheduler Extender", extender/v1). They are called after the plugins,
// with the remaining feasible nodes.
#pragma once

#include <string>
#include <vector>

#include "framework.hpp"
#include "skiff/controlplane/scheduler/configuration.hpp"
#include "skiff/controlplane/scheduler/pod_info.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::scheduler {

using ExtenderNodes = std::vector<Ptr<corev1::Node>>;

class Extender {
 public:
  Extender(Env env, ExtenderOptions options);

  bool is_interested(const PodInfo& pod) const;
  const ExtenderOptions& options() const noexcept { return options_; }

  // Returns the nodes that pass, and counts the `reasons` of the others. All pass if the extender
  // has no filterVerb, or fails and is ignorable.
  Task<Result<ExtenderNodes>> filter(PodInfoPtr pod, ExtenderNodes nodes,
                                     std::map<std::string, std::size_t>* reasons);
  // Returns scores by node, on the same scale as plugin scores; empty if the extender fails.
  Task<std::map<std::string, std::int64_t>> prioritize(PodInfoPtr pod, ExtenderNodes nodes);
  // Returns the preemption candidates that the extender accepts, with its victims. Returns all if
  // it has no preemptVerb, or is unreachable and ignorable.
  Task<Result<VictimsByNode>> preempt(PodInfoPtr pod, VictimsByNode candidates,
                                      const Snapshot* snapshot);
  // Returns true if it has bound the pod, and false if it has no bindVerb or is not interested.
  Task<Result<bool>> bind(PodInfoPtr pod, std::string node);

 private:
  Task<Result<api::Value>> send_request(std::string verb, api::Value body);
  api::Value arguments(const PodInfo& pod, const ExtenderNodes& nodes) const;

  ExtenderOptions options_;
  http::Client client_;
};

}  // namespace skiff::scheduler

// The scheduler (upstream: kube-scheduler): a queue, a cluster snapshot, and filter and score
// plugins.
//
// Pods are scheduled in batches: pending pods are scheduled in sequence, each seeing the earlier
// ones as assumed. Their bindings are sent as one Client::batch, which is one disk write. Semantics
// follow the scheduling framework (KEP-624) and its default plugins.
//
// It can be customized with KubeSchedulerConfiguration profiles, custom plugins (plugin.hpp), HTTP
// extenders, or a second scheduler for pods that name it.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/api/client/informer.hpp"
#include "skiff/controlplane/scheduler/configuration.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler {

struct Options {
  Configuration configuration;
  std::map<std::string, PluginFactory> plugins;  // additional plugins by name
  std::size_t max_batch = 100;                   // pods bound by one Client::batch
};

// The plugins' results for one node.
struct NodeReport {
  struct Rejection {
    std::string plugin;
    std::vector<std::string> reasons;
    std::string advice;  // a remedy; "" if the reasons are enough
  };
  std::string node;
  std::vector<Rejection> rejections;                         // none: the pod fits
  std::vector<std::pair<std::string, std::int64_t>> scores;  // weighted scores by plugin
  std::int64_t total = 0;
};

// Explains a pod's placement, or why it is unschedulable.
struct Explanation {
  std::string scheduler;     // the pod's scheduler name
  std::string node;          // the assigned node, or ""
  std::string gated_reason;  // why the pod is gated, or ""
  std::vector<NodeReport> nodes;
};

class Scheduler {
 public:
  // Registers its informers with the factory: construct before InformerFactory::start(). `options`
  // must pass check().
  Scheduler(Env env, client::Client& client, client::InformerFactory& informers, Options options);
  ~Scheduler();

  // Checks that every profile can be instantiated. Fails with bad_request.
  static Result<void> check(const Options& options);

  // Spawns its tasks; they end when the group is cancelled. The scheduler outlives the group's
  // tasks.
  void start(TaskGroup& group);

  // Dry-runs scheduling for the pod. Works without start() once the informers have synced. Fails
  // with not_found for unknown pods and for pods of other schedulers.
  Result<Explanation> explain(const api::NamespacedName& pod);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::scheduler

// Serves the Metrics API (metrics.k8s.io) for `kubectl top` and HorizontalPodAutoscalers.
#pragma once

#include "handlers/resource_metrics.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

class MetricsApiHandler {
 public:
  MetricsApiHandler(Env env, const store::Store& store, UsageCollector& usage)
      : env_(env), store_(store), usage_(usage) {}

  Task<Result<http::Response>> serve(Context* c);  // get, list

 private:
  Env env_;
  const store::Store& store_;
  UsageCollector& usage_;
};

}  // namespace skiff::apiserver

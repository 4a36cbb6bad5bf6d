// The HorizontalPodAutoscaler (HPA) metrics client for metrics.k8s.io, custom.metrics.k8s.io and
// external.metrics.k8s.io ("Horizontal Pod Autoscaling", support for metrics APIs). skiff serves
// the first; the others need an installed adapter.
//
// Values are in milli-units. Errors name the unavailable metric in one sentence.
#pragma once

#include "autoscaling/hpa_plan.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"

namespace skiff::controllers {

class MetricsClient {
 public:
  MetricsClient(Clock* clock, ReadApi read) : clock_(clock), read_(std::move(read)) {}

  // How much of a resource the selected pods use, or one container of each ("": all of them).
  // Takes 15 s if CPU usage has only just begun to be measured.
  Task<Result<Samples>> of_resource(std::string ns, std::string pod_selector, std::string resource,
                                    std::string container) const;
  // Here and below, `metric` must stay valid until the task has finished.
  Task<Result<Samples>> of_pods(std::string ns, std::string pod_selector,
                                autoscalingv2::MetricIdentifier metric) const;
  // `resource` includes its group: "services", "ingresses.networking.k8s.io". For "namespaces", the
  // object is always `ns`.
  Task<Result<std::int64_t>> of_object(std::string ns, std::string resource, std::string name,
                                       autoscalingv2::MetricIdentifier metric) const;
  // The sum of all values that `metric` selects.
  Task<Result<std::int64_t>> external(std::string ns, autoscalingv2::MetricIdentifier metric) const;

 private:
  // `kind` names the API in errors: "resource", "custom" or "external". list() fails without items.
  Task<Result<Value>> get(const char* kind, std::string path, ApiQuery query) const;
  Task<Result<Value>> list(const char* kind, std::string path, ApiQuery query) const;
  // "/apis/custom.metrics.k8s.io/v1beta2/namespaces/NS/", in the version that the adapter prefers.
  Task<Result<std::string>> custom_path(std::string ns) const;

  Clock* clock_;
  ReadApi read_;
};

}  // namespace skiff::controllers

#include "autoscaling/hpa_metrics.hpp"

#include "objects.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/adaptermetrics.hpp"
#include "skiff/api/views/metrics.hpp"

namespace skiff::controllers {
namespace {

using api::adaptermetricsv1::MetricValueList;

constexpr Duration kDefaultMetricWindow = 1min;  // used if the adapter reports none

std::optional<std::int64_t> parse_milli(const Value& text) {
  const auto q = api::Quantity::parse(text.as_string());
  return q ? std::optional(q->milli_value()) : std::nullopt;
}

std::string selector_text(metav1::LabelSelector selector) {
  if (!selector.is_set()) return "";
  const auto parsed = api::LabelSelector::from(selector.json());
  return parsed ? parsed->to_string() : "";
}

// Returns nullopt unless all requested containers have metrics: a partial sum would understate
// usage.
std::optional<std::int64_t> usage_of(api::metricsv1beta1::PodMetrics pod,
                                     const std::string& resource, const std::string& container) {
  std::optional<std::int64_t> sum;
  for (const auto c : pod.containers()) {
    if (!container.empty() && c.name() != container) continue;
    const auto used = parse_milli(c.usage()[resource]);
    if (!used) return std::nullopt;
    sum = sum.value_or(0) + *used;
  }
  return sum;
}

}  // namespace

Task<Result<Value>> MetricsClient::get(const char* kind, std::string path, ApiQuery query) const {
  if (!read_) co_return Error{Code::unavailable, "no metrics API client is configured"};
  auto response = co_await read_(std::move(path), std::move(query));
  if (response) co_return response;
  co_return annotate(response.error(),
                     fmt::format("unable to fetch metrics from {} metrics API", kind));
}

Task<Result<Value>> MetricsClient::list(const char* kind, std::string path, ApiQuery query) const {
  auto response = co_await get(kind, std::move(path), std::move(query));
  if (!response || !MetricValueList(*response).items().empty()) co_return response;
  co_return Error{Code::unavailable, fmt::format("no metrics returned from {} metrics API", kind)};
}

Task<Result<Samples>> MetricsClient::of_resource(std::string ns, std::string pod_selector,
                                                 std::string resource,
                                                 std::string container) const {
  const std::string path = "/apis/metrics.k8s.io/v1beta1/namespaces/" + ns + "/pods";
  const ApiQuery query{{"labelSelector", pod_selector}};
  SKIFF_CO_TRY(Value pods, co_await list("resource", path, query));
  // The built-in API measures on demand, and its first rates vary too much to scale by.
  const auto is_first_rate = [](api::metricsv1beta1::PodMetrics pod) {
    const auto window = api::parse_go_duration(pod.window());
    return window && *window > 0s && *window < 4s;
  };
  if (resource == "cpu" &&
      std::ranges::any_of(api::metricsv1beta1::PodMetricsList(pods).items(), is_first_rate)) {
    co_await clock_->sleep_for(15s);
    SKIFF_CO_TRY(pods, co_await list("resource", path, query));
  }
  Samples out;
  for (const auto pod : api::metricsv1beta1::PodMetricsList(pods).items()) {
    const auto used = usage_of(pod, resource, container);
    if (!used) continue;
    const auto window = api::parse_go_duration(pod.window());
    out[pod.name()] = {*used, time_of(pod.timestamp()).value_or(WallTime::max()),
                       window ? *window : kDefaultMetricWindow};
  }
  co_return out;
}

Task<Result<std::string>> MetricsClient::custom_path(std::string ns) const {
  SKIFF_CO_TRY(const Value group,
               co_await get("custom", "/apis/custom.metrics.k8s.io", ApiQuery()));
  std::string version = metav1::APIGroup(group).preferred_version().version();
  if (version.empty()) version = "v1beta2";
  co_return "/apis/custom.metrics.k8s.io/" + version + "/namespaces/" + ns + "/";
}

Task<Result<Samples>> MetricsClient::of_pods(std::string ns, std::string pod_selector,
                                             autoscalingv2::MetricIdentifier metric) const {
  SKIFF_CO_TRY(std::string path, co_await custom_path(std::move(ns)));
  const ApiQuery query{{"labelSelector", pod_selector},
                       {"metricLabelSelector", selector_text(metric.selector())}};
  SKIFF_CO_TRY(const Value values,
               co_await list("custom", path + "pods/*/" + metric.name(), query));
  Samples out;
  for (const auto item : MetricValueList(values).items()) {
    // The time of a sample matters only for CPU.
    out[item.described_object().name()].value = parse_milli(item.value()).value_or(0);
  }
  co_return out;
}

Task<Result<std::int64_t>> MetricsClient::of_object(std::string ns, std::string resource,
                                                    std::string name,
                                                    autoscalingv2::MetricIdentifier metric) const {
  SKIFF_CO_TRY(std::string path, co_await custom_path(std::move(ns)));
  path += resource == "namespaces" ? "metrics" : resource + "/" + name;
  const ApiQuery query{{"metricLabelSelector", selector_text(metric.selector())}};
  SKIFF_CO_TRY(const Value values, co_await get("custom", path + "/" + metric.name(), query));
  const auto items = MetricValueList(values).items();
  const auto value = parse_milli(items[0].value());
  if (items.size() == 1 && value) co_return *value;
  co_return unavailable(
      fmt::format("the custom metrics API server returned {} results when we asked for exactly one",
                  items.size()));
}

Task<Result<std::int64_t>> MetricsClient::external(std::string ns,
                                                   autoscalingv2::MetricIdentifier metric) const {
  std::string path = "/apis/external.metrics.k8s.io/v1beta1/namespaces/" + ns + "/" + metric.name();
  const ApiQuery query{{"labelSelector", selector_text(metric.selector())}};
  SKIFF_CO_TRY(const Value values, co_await list("external", path, query));
  std::int64_t sum = 0;
  for (const auto item : MetricValueList(values).items()) {
    const std::int64_t value = parse_milli(item.value()).value_or(0);
    const bool overflows = value > 0 && sum > INT64_MAX - value;
    sum = overflows ? INT64_MAX : sum + value;
  }
  co_return sum;
}

}  // namespace skiff::controllers

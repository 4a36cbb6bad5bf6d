#include "autoscaling/hpa_metrics.hpp"

#include <limits>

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

Error no_metrics_error(std::string_view which) {
  return {Code::unavailable, "no metrics returned from " + std::string(which) + " metrics API"};
}

Error fetch_error(std::string_view which, const Error& reason) {
  return {Code::unavailable,
          "unable to fetch metrics from " + std::string(which) + " metrics API: " + reason.message};
}

}  // namespace

Task<Result<Value>> MetricsClient::get(std::string path, ApiQuery query) const {
  if (!read_) co_return Error{Code::unavailable, "no metrics API client is configured"};
  co_return co_await read_(std::move(path), std::move(query));
}

Task<Result<Samples>> MetricsClient::of_resource(std::string ns, std::string pod_selector,
                                                 std::string resource,
                                                 std::string container) const {
  std::string path = "/apis/metrics.k8s.io/v1beta1/namespaces/" + ns + "/pods";
  ApiQuery query;
  query.emplace_back("labelSelector", std::move(pod_selector));
  const auto list = co_await get(std::move(path), std::move(query));
  if (!list) co_return fetch_error("resource", list.error());
  const auto items = api::metricsv1beta1::PodMetricsList(*list).items();
  if (items.empty()) co_return no_metrics_error("resource");
  Samples out;
  for (const auto pod : items) {
    const auto used = usage_of(pod, resource, container);
    if (!used) continue;
    const auto window = api::parse_go_duration(pod.window());
    Sample sample;
    sample.value = *used;
    sample.at = time_of(pod.timestamp()).value_or(WallTime::max());
    sample.window = window ? *window : kDefaultMetricWindow;
    out[pod.name()] = sample;
  }
  co_return out;
}

Task<Result<std::string>> MetricsClient::custom_path(std::string ns) const {
  const auto group = co_await get("/apis/custom.metrics.k8s.io", ApiQuery());
  if (!group) co_return fetch_error("custom", group.error());
  std::string version = metav1::APIGroup(*group).preferred_version().version();
  if (version.empty()) version = "v1beta2";
  co_return "/apis/custom.metrics.k8s.io/" + version + "/namespaces/" + ns + "/";
}

Task<Result<Samples>> MetricsClient::of_pods(std::string ns, std::string pod_selector,
                                             autoscalingv2::MetricIdentifier metric) const {
  SKIFF_CO_TRY(std::string path, co_await custom_path(std::move(ns)));
  path += "pods/*/" + metric.name();
  ApiQuery query;
  query.emplace_back("labelSelector", std::move(pod_selector));
  query.emplace_back("metricLabelSelector", selector_text(metric.selector()));
  const auto list = co_await get(std::move(path), std::move(query));
  if (!list) co_return fetch_error("custom", list.error());
  Samples out;
  for (const auto item : MetricValueList(*list).items()) {
    // The time of a sample matters only for CPU.
    out[item.described_object().name()].value = parse_milli(item.value()).value_or(0);
  }
  if (out.empty()) co_return no_metrics_error("custom");
  co_return out;
}

Task<Result<std::int64_t>> MetricsClient::of_object(std::string ns, std::string resource,
                                                    std::string name,
                                                    autoscalingv2::MetricIdentifier metric) const {
  SKIFF_CO_TRY(std::string path, co_await custom_path(std::move(ns)));
  path += resource == "namespaces" ? "metrics" : resource + "/" + name;
  path += "/" + metric.name();
  ApiQuery query;
  query.emplace_back("metricLabelSelector", selector_text(metric.selector()));
  const auto list = co_await get(std::move(path), std::move(query));
  if (!list) co_return fetch_error("custom", list.error());
  const auto items = MetricValueList(*list).items();
  const auto value = parse_milli(items[0].value());
  if (items.size() == 1 && value) co_return *value;
  co_return Error{
      Code::unavailable,
      fmt::format("the custom metrics API server returned {} results when we asked for exactly one",
                  items.size())};
}

Task<Result<std::int64_t>> MetricsClient::external(std::string ns,
                                                   autoscalingv2::MetricIdentifier metric) const {
  std::string path = "/apis/external.metrics.k8s.io/v1beta1/namespaces/" + ns + "/" + metric.name();
  ApiQuery query;
  query.emplace_back("labelSelector", selector_text(metric.selector()));
  const auto list = co_await get(std::move(path), std::move(query));
  if (!list) co_return fetch_error("external", list.error());
  if (MetricValueList(*list).items().empty()) co_return no_metrics_error("external");
  std::int64_t sum = 0;
  for (const auto item : MetricValueList(*list).items()) {
    const std::int64_t value = parse_milli(item.value()).value_or(0);
    const bool overflows = value > 0 && sum > std::numeric_limits<std::int64_t>::max() - value;
    sum = overflows ? std::numeric_limits<std::int64_t>::max() : sum + value;
  }
  co_return sum;
}

}  // namespace skiff::controllers

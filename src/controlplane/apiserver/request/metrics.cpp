#include "request/metrics.hpp"

#include <fmt/format.h>

#include <array>
#include <set>

namespace skiff::apiserver {
namespace {

// CRDs can add any number of resources.
constexpr std::size_t kMaxSeries = 1000;
constexpr const char* kRequestsMetric = "apiserver_request_total";
constexpr const char* kDurationsMetric = "apiserver_request_duration_seconds";
constexpr const char* kSliDurationsMetric = "apiserver_request_sli_duration_seconds";
const std::vector<std::string> kRequestLabels = {"verb",     "group",       "version",
                                                 "resource", "subresource", "scope"};

// Uses upstream's verb labels, so that existing dashboards and alerts work.
std::string verb_label(const std::string& verb) {
  if (verb == "create") return "POST";
  if (verb == "update") return "PUT";
  std::string out = verb;
  if (verb != "other") std::ranges::transform(out, out.begin(), ::toupper);
  return out;
}

metrics::Counter& requests(metrics::Registry& registry, metrics::LabelValues values, int status) {
  std::vector<std::string> names = kRequestLabels;
  names.emplace_back("code");
  values.push_back(fmt::to_string(status));
  return registry.counter(kRequestsMetric, "Number of requests.", std::move(names),
                          std::move(values));
}

metrics::Counter& terminations(metrics::Registry& registry, int status) {
  return registry.counter("apiserver_request_terminations_total",
                          "Number of requests that flow control or the aggregator refused.",
                          {"code"}, {fmt::to_string(status)});
}

}  // namespace

RequestMetrics::RequestMetrics(Env env, registry::Catalog& catalog) : env_(env), catalog_(catalog) {
  terminations(*env_.metrics, 429);  // rate() needs a sample from before the first burst
  // The error budget rules add failed requests to slow ones, and have no result without this term.
  for (const char* verb : {"GET", "POST"}) requests(*env_.metrics, {verb, "", "", "", "", ""}, 500);
  long_running_ =
      &env_.metrics->gauge("apiserver_longrunning_requests", "Open watches and log streams.");
  certificate_expiry_ = &env_.metrics->histogram(
      "apiserver_client_certificate_expiration_seconds",
      "Remaining lifetime in seconds of the client certificates that requests use.",
      {0, 1800, 3600, 7200, 21600, 43200, 86400, 172800, 345600, 604800, 2592000, 7776000, 15552000,
       31104000});
}

RequestMetrics::Series& RequestMetrics::series_of(const Context& c, bool with_resource) {
  const RequestInfo& info = c.info;
  const std::string_view scope = !info.name.empty() || info.verb == "create" ? "resource"
                                 : info.ns.empty()                           ? "cluster"
                                                                             : "namespace";
  // Clients can invent methods, so unknown ones share a label.
  std::array<std::string_view, 6> labels{"other"};
  if (c.request.method != http::Method::other) labels[0] = info.verb;
  if (labels[0] == "patch" &&
      c.request.headers.get("Content-Type").starts_with("application/apply-patch")) {
    labels[0] = "apply";
  }
  if (with_resource) {
    labels = {labels[0], info.group, info.version, info.resource, info.subresource, scope};
  }
  key_.clear();
  for (const std::string_view label : labels) key_.append(label) += '/';
  if (const auto known = series_.find(key_); known != series_.end()) return known->second;
  forget_deleted_resources();
  // A watch ends after its CRD.
  if (with_resource &&
      (series_.size() >= kMaxSeries || !catalog_.find(info.group, info.version, info.resource)))
    return series_of(c, false);
  Series& series = series_[key_];
  series.is_custom = with_resource && c.resource->custom != nullptr;
  series.labels.assign(labels.begin(), labels.end());
  series.labels[0] = verb_label(series.labels[0]);
  series.durations = &env_.metrics->histogram(
      kDurationsMetric, "Request latency in seconds, excluding watches.",
      {0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10},
      kRequestLabels, series.labels);
  series.sli_durations = &env_.metrics->histogram(
      kSliDurationsMetric,
      "Request latency in seconds, without flow control queues and admission webhooks.",
      {0.005, 0.05, 0.1, 0.5, 1, 5, 30}, kRequestLabels, series.labels);
  return series;
}

void RequestMetrics::forget_deleted_resources() {
  const std::uint64_t generation = catalog_.generation();
  if (std::exchange(catalog_generation_, generation) == generation) return;
  std::set<std::array<std::string_view, 3>> custom;
  const std::vector<api::ResourcePtr> served = catalog_.custom();
  for (const api::ResourcePtr& r : served) custom.insert({r->group, r->version, r->plural});
  std::erase_if(series_, [&](const auto& entry) {
    const metrics::LabelValues& labels = entry.second.labels;
    if (!entry.second.is_custom || custom.contains({labels[1], labels[2], labels[3]})) return false;
    for (const char* family : {kRequestsMetric, kDurationsMetric, kSliDurationsMetric})
      env_.metrics->remove(family, labels);
    return true;
  });
}

void RequestMetrics::record(const Context& c, int status, TimePoint begin) {
  const double seconds = std::chrono::duration<double>(env_.clock->now() - begin).count();
  // Only served resources are used as label values.
  const std::string& subresource = c.info.subresource;
  const bool known = c.resource && (subresource.empty() || c.resource->subresource(subresource));
  Series& series = series_of(c, known);
  series.durations->observe(seconds);
  series.sli_durations->observe(seconds - std::chrono::duration<double>(c.waited).count());
  metrics::Counter*& counter = series.requests[status];
  if (counter == nullptr) counter = &requests(*env_.metrics, series.labels, status);
  counter->add();
  if (c.request.connection && c.request.connection->client_certificate) {
    const auto left = c.request.connection->client_certificate->not_after - env_.clock->wall();
    certificate_expiry_->observe(std::chrono::duration<double>(left).count());
  }
}

void RequestMetrics::record_termination(int status) { terminations(*env_.metrics, status).add(); }

}  // namespace skiff::apiserver

#include "handlers/resource_metrics.hpp"

#include <set>

#include "skiff/api/editors/metrics.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using registry::ObjectPtr;

// Samples older than this are fetched again.
constexpr Duration kMetricsTtl = 5s;
// Interval between the first two samples. A shorter one would be too noisy.
constexpr Duration kInitialWindow = 1s;
// Older samples are dropped, because a rate over such a long window would not be current.
constexpr Duration kSampleExpiry = 2min;
constexpr Duration kRateWindow = 15s;        // metrics-server's resolution
constexpr std::size_t kMaxUsageSamples = 8;  // reached only if a node's clock is too slow
constexpr std::size_t kMaxUsageResponse = 8 << 20;
constexpr std::size_t kMaxUsageContainers = 10'000;  // of one node, which may invent them

// Returns 0 for a number that is malformed or out of range.
double parse_metric_number(std::string_view text, double limit) {
  double value = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), value);
  return parsed.ec == std::errc() && value > 0 && value < limit ? value : 0;
}

// By pod and container, which are empty for the node. Their names need no escapes, so each line is
// `METRIC{LABEL="NAME",...} VALUE MILLISECONDS`.
auto parse_usage_samples(std::string_view text) {
  std::map<std::pair<api::NamespacedName, std::string>, UsageHistory::Sample> out;
  while (!text.empty() && out.size() < kMaxUsageContainers) {
    std::string_view line = next_token(text, '\n');
    std::string_view series = next_token(line, ' ');
    const std::string_view subject = next_token(series, '_');
    if (subject != "node" && subject != "container") continue;
    const std::string_view metric = next_token(series, '{');
    decltype(out)::key_type key;
    while (subject == "container" && !series.empty()) {
      const std::string_view label = next_token(series, '=');
      const std::string_view quoted = next_token(series, ',');
      const std::string_view name = trim(quoted, "\"}");
      if (label == "namespace") key.first.ns = name;
      if (label == "pod") key.first.name = name;
      if (label == "container") key.second = name;
    }
    UsageHistory::Sample& sample = out[key];
    const double value = parse_metric_number(next_token(line, ' '), 1e18);
    if (metric == "start_time_seconds") sample.start_time = value;
    if (metric == "memory_working_set_bytes") sample.memory_bytes = value;
    if (metric != "cpu_usage_seconds_total") continue;
    sample.cpu_seconds = value;
    constexpr double kMaxMillis = 9e12;  // fits in a Duration
    sample.at = WallTime(1ms * static_cast<std::int64_t>(parse_metric_number(line, kMaxMillis)));
  }
  return out;
}

// `T` is NodeMetrics or PodMetrics.
template <class T>
api::Document<T> metrics_of(const api::Object& object, const UsageHistory& history) {
  api::Document<T> out;
  const auto metadata = out.edit().metadata();
  metadata.set_name(object.name())
      .set_namespace(api::omit_empty(object.ns()))
      .set_creation_timestamp(format_time(history.time()));
  if (!object.labels().empty()) metadata.set_labels(api::MapView<std::string>(object.labels()));
  out.edit()
      .set_timestamp(format_time(history.time()))
      .set_window(api::format_go_duration(history.window()));
  return out;
}

// Null unless every container has a rate, because a partial sum would understate the usage.
Value pod_metrics(const api::Object& pod, const std::map<std::string, UsageHistory>& containers) {
  const UsageHistory* earliest = nullptr;
  for (const auto& [name, history] : containers) {
    if (!history.has_rate()) return {};
    if (earliest == nullptr || history.time() < earliest->time()) earliest = &history;
  }
  if (earliest == nullptr) return {};
  auto out = metrics_of<api::metricsv1beta1::PodMetrics>(pod, *earliest);
  for (const auto& [name, history] : containers) {
    const Value usage = history.usage();
    out.edit().containers().add().set_name(name).set_usage(api::MapView<Value>(usage));
  }
  return std::move(out).release();
}

// "" selects all objects.
registry::ListOptions selecting_name(const std::string& name) {
  api::FieldSelector selector;
  if (!name.empty()) selector.add({"metadata.name", true, name});
  registry::ListOptions options;
  options.field_selector = selector.to_string();
  return options;
}

}  // namespace

void UsageHistory::add(const Sample& sample) {
  if (sample.at == WallTime() || sample.memory_bytes == 0) return samples_.clear();
  if (!samples_.empty()) {
    const Sample& last = samples_.back();
    if (sample.at == last.at) return;  // upstream's kubelet caches its measurements
    if (sample.at < last.at || sample.cpu_seconds < last.cpu_seconds ||
        sample.start_time != last.start_time)
      samples_.clear();
  }
  samples_.push_back(sample);
  while (samples_.size() > kMaxUsageSamples ||
         (has_rate() && sample.at - samples_[1].at >= kRateWindow))
    samples_.erase(samples_.begin());
}

Value UsageHistory::usage() const {
  const double used = samples_.back().cpu_seconds - samples_.front().cpu_seconds;
  const double cores = used / std::chrono::duration<double>(window()).count();
  const auto nanocores = static_cast<std::int64_t>(std::min(cores, 1e9) * 1e9);
  const auto kibibytes = static_cast<std::int64_t>(samples_.back().memory_bytes / 1024);
  return Value::object({{"cpu", fmt::format("{}{}", nanocores, nanocores == 0 ? "" : "n")},
                        {"memory", fmt::format("{}Ki", kibibytes)}});
}

bool KubeletUsage::is_current(TimePoint now) const {
  return responses > 1 && now - received < kMetricsTtl;
}

void KubeletUsage::add(std::string_view metrics, TimePoint now) {
  if (is_current(now) || (responses > 0 && now - received < kInitialWindow)) return;
  KubeletUsage old = std::exchange(*this, KubeletUsage{{}, {}, responses + 1, now});
  for (const auto& [key, sample] : parse_usage_samples(metrics)) {
    const auto& [pod, container] = key;
    UsageHistory& history = container.empty() ? node : pods[pod][container];
    history = container.empty() ? old.node : old.pods[pod][container];
    history.add(sample);
  }
}

Task<void> UsageCollector::read(std::string name) {
  std::shared_ptr<SharedFetch> shared = fetches_[name].lock();
  if (!shared || shared->is_done) {
    fetches_[name] = shared = std::make_shared<SharedFetch>(env_.executor);
  }
  // If the request that is fetching is cancelled, the next one takes over.
  const Mutex::Lock lock = co_await shared->mutex.lock();
  if (shared->is_done) co_return;
  co_await fetch(std::move(name));
  shared->is_done = true;
}

Task<void> UsageCollector::fetch(std::string name) {
  if (const auto kubelet = kubelets_.for_node(name)) {
    const auto response = co_await kubelet->client->request(
        {.url = kubelet->url + "/metrics/resource", .timeout = 5s, .max_body = kMaxUsageResponse});
    if (response && response->status == 200) {
      by_name_[name].add(response->body, env_.clock->now());
      co_return;
    }
    const std::string reason =
        response ? fmt::to_string(response->status) : response.error().message;
    log::debug("apiserver", "failed to fetch node resource usage",
               {{"node", name}, {"error", reason}});
  }
  by_name_.erase(name);  // an HPA would keep scaling by the last rates
}

Task<void> UsageCollector::refresh(std::vector<std::string> names) {
  if (!kubelets_.enabled()) co_return;
  const TimePoint now = env_.clock->now();
  std::erase_if(by_name_, [&](const auto& entry) {
    return entry.second.responses == 0 || now - entry.second.received > kSampleExpiry;
  });
  std::erase_if(fetches_, [](const auto& entry) { return entry.second.expired(); });
  std::erase_if(names, [&](const std::string& n) { return by_name_[n].is_current(now); });
  for (int round = 0; round < 2 && !names.empty(); ++round) {
    if (round > 0) co_await env_.clock->sleep_for(kInitialWindow);
    TaskGroup reads(env_.executor);
    for (const std::string& name : names)
      reads.spawn("usage of a node", contain(env_, "apiserver", name, read(name)));
    co_await reads.join();
    std::erase_if(names, [&](const std::string& n) { return by_name_[n].responses != 1; });
  }
}

Task<std::vector<Value>> UsageCollector::list_node_metrics(std::string name) {
  std::map<std::string, ObjectPtr> selected;
  const auto listing =
      registry_.list({api::find_resource("", "v1", "nodes"), "", "", ""}, selecting_name(name));
  std::vector<std::string> names;
  for (const auto& item : listing ? listing->items : std::vector<registry::ItemPtr>()) {
    const ObjectPtr node = registry::object_of(item);
    names.push_back(node->name());
    selected[node->name()] = node;
  }
  co_await refresh(std::move(names));
  std::vector<Value> out;
  for (const auto& [node_name, node] : selected) {
    const UsageHistory& history = by_name_[node_name].node;
    if (!history.has_rate()) continue;
    const Value usage = history.usage();
    auto metrics = metrics_of<api::metricsv1beta1::NodeMetrics>(*node, history);
    metrics.edit().set_usage(api::MapView<Value>(usage));
    out.push_back(std::move(metrics).release());
  }
  co_return out;
}

Task<std::vector<Value>> UsageCollector::list_pod_metrics(std::string ns, std::string name) {
  const auto listing =
      registry_.list({api::find_resource("", "v1", "pods"), ns, "", ""}, selecting_name(name));
  std::vector<ObjectPtr> pods;
  std::set<std::string> names;
  for (const auto& item : listing ? listing->items : std::vector<registry::ItemPtr>()) {
    ObjectPtr pod = registry::object_of(item);
    const std::string node = api::corev1::Pod(pod->root()).spec().node_name();
    if (node.empty()) continue;
    if (api::corev1::Pod(pod->root()).status().phase() != "Running") continue;
    names.insert(node);
    pods.push_back(std::move(pod));
  }
  std::vector<std::string> nodes(names.begin(), names.end());
  co_await refresh(std::move(nodes));
  std::vector<Value> out;
  for (const ObjectPtr& pod : pods) {
    const std::string node = api::corev1::Pod(pod->root()).spec().node_name();
    Value metrics = pod_metrics(*pod, by_name_[node].pods[pod->key()]);
    if (!metrics.is_null()) out.push_back(std::move(metrics));
  }
  co_return out;
}

}  // namespace skiff::apiserver

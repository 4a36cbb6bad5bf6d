#include "handlers/resource_metrics.hpp"

#include <set>

#include "skiff/api/editors/metrics.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/kubeletstats.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/fan_out.hpp"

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
constexpr std::size_t kMaxSummary = 16 << 20;

// `Stats` is NodeStats or ContainerStats.
template <class Stats>
UsageSample parse_sample(Stats stats, WallTime at) {
  return {at, stats.cpu().usage_core_nano_seconds(), stats.memory().working_set_bytes()};
}

// `T` is NodeMetrics or PodMetrics.
template <class T>
api::Document<T> metrics_of(const api::Object& object, const UsageSample& before,
                            const UsageSample& after) {
  api::Document<T> out;
  const auto metadata = out.edit().metadata();
  metadata.set_name(object.name())
      .set_namespace(api::omit_empty(object.ns()))
      .set_creation_timestamp(format_time(after.at));
  if (!object.labels().empty()) metadata.set_labels(api::MapView<std::string>(object.labels()));
  out.edit()
      .set_timestamp(format_time(after.at))
      .set_window(api::format_go_duration(after.at - before.at));
  return out;
}

const UsageSample* find(const std::map<std::string, UsageSample>& all, const std::string& name) {
  const auto at = all.find(name);
  return at == all.end() ? nullptr : &at->second;
}

// Null unless every container has both samples, because a partial sum would understate the usage.
Value pod_metrics(const api::Object& pod, const std::map<std::string, UsageSample>& before,
                  const std::map<std::string, UsageSample>& after) {
  if (after.empty()) return {};
  const auto& [last_name, last] = *after.rbegin();
  const UsageSample* first = find(before, last_name);
  if (first == nullptr) return {};
  auto out = metrics_of<api::metricsv1beta1::PodMetrics>(pod, *first, last);
  for (const auto& [name, sample] : after) {
    const UsageSample* previous = find(before, name);
    const auto usage = previous == nullptr ? std::nullopt : usage_between(*previous, sample);
    if (!usage) return {};
    out.edit().containers().add().set_name(name).set_usage(api::MapView<Value>(*usage));
  }
  return std::move(out).release();
}

}  // namespace

NodeSample NodeSample::parse(const Value& summary, WallTime at) {
  const api::kubeletstatsv1alpha1::Summary stats(summary);
  NodeSample out;
  out.node = parse_sample(stats.node(), at);
  for (const auto pod : stats.pods()) {
    const auto ref = pod.pod_ref();
    auto& containers = out.pods[ref.namespace_() + "/" + ref.name()];
    for (const auto c : pod.containers()) {
      containers[c.name()] = parse_sample(c, at);
    }
  }
  return out;
}

std::optional<Value> usage_between(const UsageSample& before, const UsageSample& after) {
  const auto window = std::chrono::duration_cast<std::chrono::nanoseconds>(after.at - before.at);
  const std::int64_t used = after.cpu_nanoseconds - before.cpu_nanoseconds;
  if (window.count() <= 0 || used < 0) return std::nullopt;
  const double cores = static_cast<double>(used) / static_cast<double>(window.count());
  const auto nanocores = static_cast<std::int64_t>(cores * 1e9);
  constexpr std::int64_t kKibi = 1024;
  return Value::object({{"cpu", fmt::format("{}{}", nanocores, nanocores == 0 ? "" : "n")},
                        {"memory", fmt::format("{}Ki", after.memory_bytes / kKibi)}});
}

bool NodeSamples::is_current(WallTime now) const {
  return before && latest && now - latest->node.at < kMetricsTtl;
}

void NodeSamples::add(NodeSample sample) {
  const WallTime at = sample.node.at;
  if (is_current(at) || (latest && at - latest->node.at < kInitialWindow)) return;
  before = std::exchange(latest, std::move(sample));
}

Task<void> UsageCollector::read(std::string name) {
  const auto kubelet = kubelets_.for_node(name);
  if (!kubelet) co_return;  // the node is deleted or has no address yet
  const auto response = co_await kubelet->client->request(
      {.url = kubelet->url + "/stats/summary?only_cpu_and_memory=true",
       .timeout = 5s,
       .max_body = kMaxSummary});
  if (!response || response->status != 200) {
    const std::string reason =
        response ? fmt::to_string(response->status) : response.error().message;
    log::debug("apiserver", "failed to fetch node resource usage",
               {{"node", name}, {"error", reason}});
    co_return;
  }
  const auto summary = api::parse_json(response->body);
  if (!summary) co_return;
  by_name_[name].add(NodeSample::parse(*summary, env_.clock->wall()));
}

Task<void> UsageCollector::refresh(std::vector<std::string> names) {
  if (!kubelets_.enabled()) co_return;
  const WallTime now = env_.clock->wall();
  std::erase_if(by_name_, [&](const auto& entry) {
    return !entry.second.latest || now - entry.second.latest->node.at > kSampleExpiry;
  });
  std::erase_if(names, [&](const std::string& n) { return by_name_[n].is_current(now); });
  for (int round = 0; round < 2 && !names.empty(); ++round) {
    if (round > 0) co_await env_.clock->sleep_for(kInitialWindow);
    TaskGroup reads(env_.executor);
    for (const std::string& name : names)
      reads.spawn("usage of a node", contain(env_, "apiserver", name, read(name)));
    co_await wait_for_all(&reads);
    std::erase_if(names, [&](const std::string& n) {
      return !by_name_[n].latest || by_name_[n].before.has_value();
    });
  }
}

Task<std::vector<Value>> UsageCollector::list_node_metrics(std::string name) {
  std::map<std::string, ObjectPtr> selected;
  const auto listing = registry_.list({api::find_resource("", "v1", "nodes"), "", "", ""}, {});
  std::vector<std::string> names;
  for (const auto& item : listing ? listing->items : std::vector<registry::ItemPtr>()) {
    const ObjectPtr node = registry::object_of(item);
    if (!name.empty() && node->name() != name) continue;
    names.push_back(node->name());
    selected[node->name()] = node;
  }
  co_await refresh(std::move(names));
  std::vector<Value> out;
  for (const auto& [node_name, node] : selected) {
    const NodeSamples& known = by_name_[node_name];
    if (!known.before || !known.latest) continue;
    const UsageSample& before = known.before->node;
    const UsageSample& after = known.latest->node;
    if (before.memory_bytes == 0 || after.memory_bytes == 0) continue;  // not reported
    auto usage = usage_between(before, after);
    if (!usage) continue;
    auto metrics = metrics_of<api::metricsv1beta1::NodeMetrics>(*node, before, after);
    metrics.edit().set_usage(api::MapView<Value>(*usage));
    out.push_back(std::move(metrics).release());
  }
  co_return out;
}

Task<std::vector<Value>> UsageCollector::list_pod_metrics(std::string ns, std::string name) {
  const auto listing = registry_.list({api::find_resource("", "v1", "pods"), ns, "", ""}, {});
  std::vector<ObjectPtr> pods;
  std::set<std::string> names;
  for (const auto& item : listing ? listing->items : std::vector<registry::ItemPtr>()) {
    ObjectPtr pod = registry::object_of(item);
    const std::string& node = api::corev1::Pod(pod->root()).spec().node_name();
    if (node.empty() || (!name.empty() && pod->name() != name)) continue;
    if (api::corev1::Pod(pod->root()).status().phase() != "Running") continue;
    names.insert(node);
    pods.push_back(std::move(pod));
  }
  std::vector<std::string> nodes(names.begin(), names.end());
  co_await refresh(std::move(nodes));
  std::vector<Value> out;
  for (const ObjectPtr& pod : pods) {
    const NodeSamples& node = by_name_[api::corev1::Pod(pod->root()).spec().node_name()];
    if (!node.before || !node.latest) continue;
    const std::string key = pod->key().to_string();
    const auto before = node.before->pods.find(key);
    const auto after = node.latest->pods.find(key);
    if (before == node.before->pods.end() || after == node.latest->pods.end()) continue;
    Value metrics = pod_metrics(*pod, before->second, after->second);
    if (!metrics.is_null()) out.push_back(std::move(metrics));
  }
  co_return out;
}

}  // namespace skiff::apiserver

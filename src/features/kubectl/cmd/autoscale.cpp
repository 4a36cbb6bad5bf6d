// kubectl autoscale.

#include "skiff/api/editors/autoscaling_v2.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Document;
using api::Value;

// `goal` is a result of parse_metric_target().
void set_resource_metric(api::Editor<api::autoscalingv2::MetricSpec> metric, std::string_view name,
                         const Value& goal) {
  using api::autoscalingv2::MetricTargetType;
  metric.set_type(api::autoscalingv2::MetricSourceType::kResource);
  const auto target = metric.resource().set_name(name).target();
  if (goal.is_int()) {
    target.set_average_utilization(goal.as_int()).set_type(MetricTargetType::kUtilization);
  } else {
    target.set_average_value(goal).set_type(MetricTargetType::kAverageValue);
  }
}

}  // namespace

Task<Result<int>> run_autoscale(Session* s) {
  const Options& o = s->request.options;
  if (o.max < 1) {
    co_return bad_request(
        fmt::format("--max=MAXPODS is required and must be at least 1, max: {}", o.max));
  }
  if (o.min > o.max) co_return bad_request("--min must not exceed --max");
  if (o.cpu_percent > 0 && !o.cpu.is_null())
    co_return bad_request("--cpu cannot be combined with --cpu-percent");
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (const Target& t : targets) {
    const auto scale = co_await s->client.get(t.ref.sub("scale"));
    if (!s->check(annotate(scale, "failed to read the scale of " + t.ref.name))) continue;
    Document<api::autoscalingv2::HorizontalPodAutoscaler> autoscaler;
    autoscaler.edit().metadata().set_name(o.name.empty() ? t.ref.name : o.name);
    const auto spec = autoscaler.edit().spec().set_max_replicas(o.max);
    const Value cpu = o.cpu_percent > 0 ? Value(o.cpu_percent) : o.cpu;
    if (!cpu.is_null()) set_resource_metric(spec.metrics().add(), "cpu", cpu);
    if (!o.memory.is_null()) set_resource_metric(spec.metrics().add(), "memory", o.memory);
    if (o.min > 0) spec.set_min_replicas(o.min);
    const auto target = spec.scale_target_ref().set_api_version(t.object->api_version());
    target.set_kind(t.object->kind()).set_name(t.ref.name);
    s->check(co_await create_and_print(s, std::move(autoscaler).release(), "autoscaled"));
  }
  co_return 0;
}

}  // namespace skiff::kubectl

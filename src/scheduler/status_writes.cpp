#include "status_writes.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;
namespace resources = client::resources;

constexpr const char* kPreempted = "PreemptionByScheduler";

const Value& condition_of(const PodInfo& pod, std::string_view type) {
  return api::find_condition((*pod.object)["status"], type);
}

Value condition(const PodInfo& pod, std::string_view type, std::string_view status,
                std::string_view reason, std::string_view message, WallTime now) {
  const Value& before = condition_of(pod, type);
  Value out = Value::object({{"type", type}, {"status", status}});
  out.set("reason", reason);
  out.set("message", message);
  out.set("lastProbeTime", nullptr);
  out.set("lastTransitionTime", api::transition_time(before, status, format_time(now)));
  out.set("observedGeneration", pod.object->generation());
  return out;
}

client::Write status_patch(const PodInfo& pod) {
  client::Write w;
  w.type = client::Write::Type::patch;
  w.patch_type = api::PatchType::strategic;
  w.ref = resources::kPods.at(pod.key).sub("status");
  w.object = Value::object({{"metadata", Value::object({{"uid", Value(pod.uid)}})}});
  return w;
}

}  // namespace

client::Write binding_write(const PodInfo& pod, const std::string& node) {
  client::Write w;
  w.type = client::Write::Type::create;
  w.ref = resources::kPods.at(pod.key).sub("binding");
  w.object = Value::object({{"apiVersion", "v1"}, {"kind", "Binding"}});
  w.object.set("metadata", Value::object({{"name", Value(pod.key.name)},
                                          {"namespace", Value(pod.key.ns)},
                                          {"uid", Value(pod.uid)}}));
  w.object.set("target", Value::object({{"kind", "Node"}, {"name", Value(node)}}));
  return w;
}

bool marked_unschedulable(const PodInfo& pod, const std::string& message,
                          const std::string& nominated_node) {
  const Value& c = condition_of(pod, "PodScheduled");
  return c["status"].as_string() == "False" && c["reason"].as_string() == "Unschedulable" &&
         c["message"].as_string() == message && pod.nominated_node == nominated_node;
}

client::Write unschedulable_patch(const PodInfo& pod, const std::string& message,
                                  const std::string& nominated_node, WallTime now) {
  client::Write w = status_patch(pod);
  Value& status = w.object.member("status");
  status.set(
      "conditions",
      Value::array({condition(pod, "PodScheduled", "False", "Unschedulable", message, now)}));
  if (nominated_node != pod.nominated_node) {
    status.set("nominatedNodeName", nominated_node.empty() ? Value() : Value(nominated_node));
  }
  return w;
}

client::Write clear_nomination_patch(const PodInfo& pod) {
  client::Write w = status_patch(pod);
  w.object.member("status").set("nominatedNodeName", nullptr);
  return w;
}

client::Write disruption_target_patch(const PodInfo& pod, const std::string& scheduler,
                                      WallTime now) {
  client::Write w = status_patch(pod);
  const std::string message = scheduler + ": preempting to accommodate a higher priority pod";
  w.object.member("status").set(
      "conditions",
      Value::array({condition(pod, "DisruptionTarget", "True", kPreempted, message, now)}));
  return w;
}

client::Write delete_write(const PodInfo& pod) {
  client::Write w;
  w.type = client::Write::Type::remove;
  w.ref = resources::kPods.at(pod.key);
  w.delete_options.uid = pod.uid;
  return w;
}

bool was_preempted(const PodInfo& pod) {
  return condition_of(pod, "DisruptionTarget")["reason"].as_string() == kPreempted;
}

}  // namespace skiff::scheduler

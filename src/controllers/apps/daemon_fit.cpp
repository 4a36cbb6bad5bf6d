// Decides which nodes should run a DaemonSet's pod.
#include "apps/daemon_set.hpp"
#include "apps/replica_set.hpp"
#include "apps/revisions.hpp"
#include "node/node_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNodeName = "metadata.name";

struct DefaultToleration {
  const char* taint;
  const char* effect;
};
constexpr DefaultToleration kTolerated[] = {
    {"node.kubernetes.io/not-ready", "NoExecute"},
    {"node.kubernetes.io/unreachable", "NoExecute"},
    {"node.kubernetes.io/disk-pressure", "NoSchedule"},
    {"node.kubernetes.io/memory-pressure", "NoSchedule"},
    {"node.kubernetes.io/pid-pressure", "NoSchedule"},
    {"node.kubernetes.io/unschedulable", "NoSchedule"},
};
constexpr DefaultToleration kNoNetwork{"node.kubernetes.io/network-unavailable", "NoSchedule"};

void tolerate(Value& spec, const DefaultToleration& failure) {
  const Value desired =
      Value::object({{"key", failure.taint}, {"operator", "Exists"}, {"effect", failure.effect}});
  for (const Value& present : spec["tolerations"].items()) {
    if (present == desired) return;
  }
  spec.member("tolerations").push_back(desired);
}

const Value& required_terms(const Value& spec) {
  return spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
             ["nodeSelectorTerms"];
}

}  // namespace

Value daemon_spec(Value spec) {
  for (const DefaultToleration& failure : kTolerated) tolerate(spec, failure);
  if (spec["hostNetwork"].as_bool()) tolerate(spec, kNoNetwork);
  return spec;
}

NodeFit::NodeFit(const Value& spec)
    : node_name_(spec["nodeName"].as_string()),
      affinity_(api::PodNodeAffinity::parse(spec)),
      tolerations_(spec["tolerations"]) {}

NodeFit::Verdict NodeFit::operator()(const api::Object& node) const {
  if (!node_name_.empty() && node_name_ != node.name()) return Verdict::no;
  if (!affinity_.allows(node.labels(), node.name())) return Verdict::no;
  Verdict verdict = Verdict::run;
  for (const Value& taint : node["spec"]["taints"].items()) {
    const std::string& effect = taint["effect"].as_string();
    if (effect == "PreferNoSchedule") continue;
    if (api::any_tolerates(tolerations_, api::Taint::parse(taint))) continue;
    if (effect == "NoExecute") return Verdict::no;
    verdict = Verdict::keep;
  }
  return verdict;
}

Value daemon_pod(const api::Object& set, const std::string& hash, const std::string& node) {
  Value pod = pod_from_template(set, set["spec"]["template"]);
  Value& labels = pod.member("metadata").member("labels");
  labels.set(kRevisionLabel, hash);
  const Value& generation = set.annotations()["deprecated.daemonset.template.generation"];
  if (!generation.is_null()) labels.set("pod-template-generation", generation);
  Value spec = daemon_spec(pod["spec"]);
  // Replaces the template's own terms, which the node is known to satisfy.
  const Value this_node = Value::object(
      {{"key", kNodeName}, {"operator", "In"}, {"values", Value::array({Value(node)})}});
  const Value term = Value::object({{"matchFields", Value::array({this_node})}});
  spec.member("affinity")
      .member("nodeAffinity")
      .member("requiredDuringSchedulingIgnoredDuringExecution")
      .set("nodeSelectorTerms", Value::array({term}));
  pod.set("spec", std::move(spec));
  return pod;
}

std::string daemon_node(const Value& pod) {
  const std::string& bound = pod["spec"]["nodeName"].as_string();
  if (!bound.empty()) return bound;
  for (const Value& term : required_terms(pod["spec"]).items()) {
    for (const Value& field : term["matchFields"].items()) {
      if (field["key"].as_string() == kNodeName) return field["values"][std::size_t{0}].as_string();
    }
  }
  return "";
}

}  // namespace skiff::controllers

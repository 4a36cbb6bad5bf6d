// Decides which nodes should run a DaemonSet's pod.
#include "apps/daemon_set.hpp"
#include "apps/replica_set.hpp"
#include "apps/revisions.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNodeNameField = "metadata.name";
constexpr const char* kTemplateGeneration = "deprecated.daemonset.template.generation";
constexpr const char* kGenerationLabel = "pod-template-generation";

struct DefaultToleration {
  const char* taint;
  corev1::TaintEffect::Constant effect;
};
constexpr DefaultToleration kTolerated[] = {
    {"node.kubernetes.io/not-ready", corev1::TaintEffect::kNoExecute},
    {"node.kubernetes.io/unreachable", corev1::TaintEffect::kNoExecute},
    {"node.kubernetes.io/disk-pressure", corev1::TaintEffect::kNoSchedule},
    {"node.kubernetes.io/memory-pressure", corev1::TaintEffect::kNoSchedule},
    {"node.kubernetes.io/pid-pressure", corev1::TaintEffect::kNoSchedule},
    {"node.kubernetes.io/unschedulable", corev1::TaintEffect::kNoSchedule},
};
constexpr DefaultToleration kNetworkUnavailable{"node.kubernetes.io/network-unavailable",
                                                corev1::TaintEffect::kNoSchedule};

void add_toleration(Editor<corev1::PodSpec> spec, const DefaultToleration& tolerated) {
  bool found = false;
  for (const auto toleration : spec.tolerations().items()) {
    const corev1::Toleration given = toleration.view();
    if (given.key() == tolerated.taint && given.effect() == tolerated.effect &&
        given.operator_() == corev1::TolerationOperator::kExists) {
      toleration.clear_toleration_seconds();
      found = true;
    }
  }
  if (found) return;
  spec.tolerations()
      .add()
      .set_key(tolerated.taint)
      .set_operator(corev1::TolerationOperator::kExists)
      .set_effect(tolerated.effect);
}

// These keep pods on unhealthy nodes.
void add_daemon_tolerations(Editor<corev1::PodSpec> spec) {
  for (const DefaultToleration& tolerated : kTolerated) add_toleration(spec, tolerated);
  if (spec.view().host_network()) add_toleration(spec, kNetworkUnavailable);
}

}  // namespace

bool DaemonSetSnapshot::is_updated(corev1::Pod pod) const {
  const auto& label = pod.labels()[kRevisionLabel];
  const auto& generation = set->annotations()[kTemplateGeneration];
  return label == hash || duplicate_hashes.contains(label) ||
         (!generation.empty() && pod.labels()[kGenerationLabel] == generation);
}

NodeFit::NodeFit(corev1::PodSpec spec)
    : node_name_(spec.node_name()), affinity_(api::PodNodeAffinity::parse(spec.json())) {
  Document with_defaults(spec);
  add_daemon_tolerations(with_defaults.edit());
  tolerations_ = with_defaults->tolerations().json();
}

NodeFit::Verdict NodeFit::operator()(corev1::Node node) const {
  if (!node_name_.empty() && node_name_ != node.name()) return Verdict::no;
  if (!affinity_.allows(node.labels().json(), node.name())) return Verdict::no;
  Verdict verdict = Verdict::run;
  for (const auto taint : node.spec().taints()) {
    if (taint.effect() == corev1::TaintEffect::kPreferNoSchedule) continue;
    if (api::any_tolerates(tolerations_, api::Taint::parse(taint.json()))) continue;
    if (taint.effect() == corev1::TaintEffect::kNoExecute) return Verdict::no;
    verdict = Verdict::keep;
  }
  return verdict;
}

Document<corev1::Pod> daemon_pod(appsv1::DaemonSet set, const std::string& hash,
                                 const std::string& node) {
  Document<corev1::Pod> pod = pod_from_template(set, set.spec().template_());
  const auto labels = pod.edit().metadata().labels();
  labels.set(kRevisionLabel, hash);
  if (set.annotations().contains(kTemplateGeneration)) {
    labels.set(kGenerationLabel, set.annotations()[kTemplateGeneration]);
  }
  add_daemon_tolerations(pod.edit().spec());
  // Replaces the template's own terms, which the node is known to satisfy.
  const auto terms = pod.edit()
                         .spec()
                         .affinity()
                         .node_affinity()
                         .required_during_scheduling_ignored_during_execution()
                         .node_selector_terms();
  terms.reset();
  terms.add().match_fields().add().set_key(kNodeNameField).set_operator("In").values().add(node);
  return pod;
}

std::string target_node(corev1::Pod pod) {
  if (!pod.spec().node_name().empty()) return pod.spec().node_name();
  const corev1::NodeSelector required =
      pod.spec().affinity().node_affinity().required_during_scheduling_ignored_during_execution();
  for (const auto term : required.node_selector_terms()) {
    for (const auto field : term.match_fields()) {
      if (field.key() == kNodeNameField && field.operator_() == "In") return field.values()[0];
    }
  }
  return "";
}

}  // namespace skiff::controllers

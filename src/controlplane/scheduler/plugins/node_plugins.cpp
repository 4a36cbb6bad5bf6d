// Scheduler plugins that evaluate a node's own properties.
#include "plugins/plugins.hpp"

#include <fmt/format.h>

namespace skiff::scheduler::plugins {
namespace {

const Taint kUnschedulableTaint{"node.kubernetes.io/unschedulable", "", "NoSchedule"};

struct ImageSpread final : StateData {
  std::vector<double> share;  // fraction of nodes that have each image
};

bool forbids_scheduling(const Taint& taint) {
  return taint.effect == "NoSchedule" || taint.effect == "NoExecute";
}

}  // namespace

Status SchedulingGates::pre_enqueue(const PodInfo& pod) const {
  if (!pod.gated) return Status::success();
  return Status::unschedulable_and_unresolvable("waiting for its scheduling gates to be removed");
}

Status NodeUnschedulable::filter(const CycleState&, const PodInfo& pod,
                                 const NodeInfo& node) const {
  if (!node.unschedulable || pod.tolerates(kUnschedulableTaint)) return Status::success();
  return Status::unschedulable_and_unresolvable("node(s) were unschedulable");
}

std::string NodeUnschedulable::advice(const CycleState&, const PodInfo&,
                                      const NodeInfo& node) const {
  return "kubectl uncordon " + node.name;
}

Status NodeDeclaredFeatures::filter(const CycleState&, const PodInfo& pod,
                                    const NodeInfo& node) const {
  if (!pod.restarts_all_containers || node.can_restart_all_containers) return Status::success();
  return Status::unschedulable_and_unresolvable("node(s) didn't match Pod's required features");
}

Status TaintToleration::filter(const CycleState&, const PodInfo& pod, const NodeInfo& node) const {
  for (const Taint& taint : node.taints) {
    if (forbids_scheduling(taint) && !pod.tolerates(taint)) {
      // Do not name the taint, which could disclose node details to the pod's user.
      return Status::unschedulable_and_unresolvable("node(s) had untolerated taint(s)");
    }
  }
  return Status::success();
}

std::string TaintToleration::advice(const CycleState&, const PodInfo& pod,
                                    const NodeInfo& node) const {
  std::string out;
  for (const Taint& taint : node.taints) {
    if (!forbids_scheduling(taint) || pod.tolerates(taint)) continue;
    out += (out.empty() ? "the pod must tolerate " : ", ") + taint.key +
           (taint.value.empty() ? "" : "=" + taint.value) + ":" + taint.effect;
  }
  return out;
}

std::int64_t TaintToleration::score(const CycleState&, const PodInfo& pod,
                                    const NodeInfo& node) const {
  return std::count_if(node.taints.begin(), node.taints.end(), [&](const Taint& taint) {
    return taint.effect == "PreferNoSchedule" && !pod.tolerates(taint);
  });
}

void TaintToleration::normalize_score(const CycleState&, const PodInfo&,
                                      const std::vector<const NodeInfo*>&,
                                      std::vector<std::int64_t>& scores) const {
  default_normalize_score(scores, true);
}

Status NodeAffinity::filter(const CycleState&, const PodInfo& pod, const NodeInfo& node) const {
  if (!args_.added_affinity.allows(node.labels, node.name)) {
    return Status::unschedulable_and_unresolvable(
        "node(s) didn't match scheduler-enforced node affinity");
  }
  if (pod.node_affinity.allows(node.labels, node.name)) return Status::success();
  return Status::unschedulable_and_unresolvable(
      "node(s) didn't match Pod's node affinity/selector");
}

std::string NodeAffinity::advice(const CycleState&, const PodInfo& pod,
                                 const NodeInfo& node) const {
  std::string labels;
  bool replaces = false;
  for (const auto& wanted : pod.node_affinity.node_selector.requirements()) {
    if (api::LabelSelector::matches(wanted, node.labels) || wanted.values.empty()) continue;
    labels += " " + wanted.key + "=" + wanted.values.front();
    replaces = replaces || node.labels.has(wanted.key);
  }
  if (replaces) labels += " --overwrite";
  if (!labels.empty()) return "kubectl label node " + node.name + labels;
  return "the node's labels do not match the pod's nodeAffinity";
}

std::int64_t NodeAffinity::score(const CycleState&, const PodInfo& pod,
                                 const NodeInfo& node) const {
  return pod.node_affinity.terms.weight_of(node.labels, node.name) +
         args_.added_affinity.weight_of(node.labels, node.name);
}

void NodeAffinity::normalize_score(const CycleState&, const PodInfo&,
                                   const std::vector<const NodeInfo*>&,
                                   std::vector<std::int64_t>& scores) const {
  default_normalize_score(scores, false);
}

namespace {

// Whether one of `wanted`, which is sorted by protocol, port and address, conflicts with `used`.
bool wants_port(const std::vector<HostPort>& wanted, const HostPort& used) {
  const auto key = [](const HostPort& p) { return std::tie(p.protocol, p.port, p.ip); };
  static const std::string kFirst, kAny = "0.0.0.0";
  return std::ranges::any_of(std::array{&kFirst, &kAny, &used.ip}, [&](const std::string* ip) {
    const auto at =
        std::ranges::lower_bound(wanted, std::tie(used.protocol, used.port, *ip), {}, key);
    return at != wanted.end() && at->conflicts(used);
  });
}

}  // namespace

Status NodePorts::filter(const CycleState&, const PodInfo& pod, const NodeInfo& node) const {
  if (pod.host_ports.empty()) return Status::success();
  const auto wanted = [&](const HostPort& used) { return wants_port(pod.host_ports, used); };
  const auto conflicts = [&](const PodInfoPtr& p) {
    return std::ranges::any_of(p->host_ports, wanted);
  };
  if (std::ranges::any_of(node.reserved_ports, wanted) ||
      std::ranges::any_of(node.pods, conflicts)) {
    return Status::unschedulable("node(s) didn't have free ports for the requested pod ports");
  }
  return Status::success();
}

std::string NodePorts::advice(const CycleState&, const PodInfo& pod, const NodeInfo& node) const {
  for (const PodInfoPtr& other : node.pods) {
    for (const HostPort& used : other->host_ports) {
      if (!wants_port(pod.host_ports, used)) continue;
      return fmt::format("{} uses host port {}", other->key.to_string(), used.port);
    }
  }
  for (const HostPort& used : node.reserved_ports) {
    if (!wants_port(pod.host_ports, used)) continue;
    return fmt::format("skiff or a LoadBalancer Service uses host port {}", used.port);
  }
  return "";
}

void ImageLocality::pre_filter(CycleState& state, const PodInfo& pod,
                               const Snapshot& snapshot) const {
  // Weight each image by the fraction of nodes that have it, so that a single node does not attract
  // every pod. See score().
  auto spread = std::make_unique<ImageSpread>();
  const auto nodes = static_cast<double>(std::max<std::size_t>(1, snapshot.nodes().size()));
  for (const std::string& image : pod.images) {
    spread->share.push_back(static_cast<double>(snapshot.nodes_with_image(image)) / nodes);
  }
  state.write(slot_, std::move(spread));
}

std::int64_t ImageLocality::score(const CycleState& state, const PodInfo& pod,
                                  const NodeInfo& node) const {
  constexpr std::int64_t kMin = 23LL << 20;
  const auto spec = pod.object->spec();
  const std::size_t containers = spec.init_containers().size() + spec.containers().size();
  const std::int64_t max =
      (1000LL << 20) * static_cast<std::int64_t>(std::max<std::size_t>(1, containers));
  const auto* spread = state.read<ImageSpread>(slot_);
  std::int64_t bytes = 0;
  for (std::size_t i = 0; i < pod.images.size(); ++i) {
    const auto it = node.images.find(pod.images[i]);
    if (it == node.images.end()) continue;
    bytes += static_cast<std::int64_t>(static_cast<double>(it->second) * spread->share[i]);
  }
  bytes = std::clamp(bytes, kMin, max);
  return kMaxNodeScore * (bytes - kMin) / (max - kMin);
}

}  // namespace skiff::scheduler::plugins

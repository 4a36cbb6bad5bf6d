// The node IPAM controller: allocates each node's pod CIDR once; one per family with dual-stack.
#include "controller.hpp"
#include "node/node_ipam_plan.hpp"
#include "node/node_plan.hpp"
#include "pod_index.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

// Each allocation depends on all others, so a single key serializes them.
const NamespacedName kAllNodes{"", "all nodes"};
// A deleted node's CIDR becomes free once its pods are removed.
constexpr Duration kIpamRecheckPeriod = 15s;

constexpr const char* kPodsByCidr = "nodeipam: family and number of the range";

bool same_cidrs(corev1::Node a, corev1::Node b) {
  return a.uid() == b.uid() && a.spec().pod_cidrs() == b.spec().pod_cidrs();
}

// A Node gets no CIDR until a kubelet has reported for it, so that it uses up no range and its
// creator can still replace it unchanged.
bool has_kubelet(corev1::Node node) { return !node.status().node_info().kubelet_version().empty(); }

using Ranges = std::vector<Cidr>;

Write pod_cidr_patch(corev1::Node node, const Ranges& ranges) {
  Write write;
  const auto spec = api::edit<corev1::Node>(write.object).spec();
  spec.set_pod_cidr(ranges.front().to_string());
  for (const Cidr& range : ranges) spec.pod_cidrs().add(range.to_string());
  write.type = Write::Type::patch;
  write.ref = resources::kNodes.at("", node.name());
  return write;
}

class NodeIpamController final : public LoopController {
 public:
  // One of the cluster's ranges.
  struct Family {
    CidrAllocator allocator;
    std::uint32_t next = 0;
  };

  NodeIpamController(Context context, std::string cluster, std::vector<Family> families)
      : LoopController(context, "nodeipam"),
        cluster_cidr_(std::move(cluster)),
        families_(std::move(families)) {
    index_by_node(pods_);
    // A copy, because the index outlives this controller if it is restarted.
    pods_.add_index(kPodsByCidr, [families = families_](corev1::Pod pod) {
      std::vector<std::string> keys;
      for (const std::string& address : addresses_of(pod)) {
        for (std::size_t i = 0; i < families.size(); ++i) {
          if (const auto number = families[i].allocator.number_of(address)) {
            keys.push_back(key_of(i, *number));
          }
        }
      }
      return keys;
    });
    on_change(nodes_, [this](const auto& previous, const auto& current) {
      if (!previous || !current || !same_cidrs(*previous, *current) ||
          has_kubelet(*previous) != has_kubelet(*current)) {
        node_changed(previous, current);
        if (!pending_.empty()) enqueue(kAllNodes);
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  using Assignments = std::vector<std::pair<Ptr<corev1::Node>, Ranges>>;

  static std::string key_of(std::size_t family, std::uint32_t number) {
    return fmt::format("{}/{}", family, number);
  }
  // Empty for pods without their own IP addresses.
  static std::vector<std::string> addresses_of(corev1::Pod pod) {
    std::vector<std::string> out;
    if (pod.spec().host_network() || api::is_pod_terminal(pod)) return out;
    for (const corev1::PodIP ip : pod.status().pod_ips()) out.push_back(ip.ip());
    const std::string& primary = pod.status().pod_ip();
    if (out.empty() && !primary.empty()) out.push_back(primary);
    return out;
  }
  void node_changed(const Ptr<corev1::Node>& previous, const Ptr<corev1::Node>& current);
  void forget(const std::string& node) {
    for (Family& f : families_) f.allocator.remove(node);
  }
  std::vector<NodeWithPodIps> pending_nodes() const;
  Assignments assign_cidrs(const std::vector<NodeWithPodIps>& nodes,
                           std::vector<Ptr<corev1::Node>>* unassigned);
  void report_exhaustion(const std::vector<Ptr<corev1::Node>>& unassigned);

  std::string cluster_cidr_;
  std::vector<Family> families_;
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  std::set<std::string> pending_;  // names of nodes that have no range
  std::set<std::string> warned_;   // uids of nodes for which none was left
};

void NodeIpamController::node_changed(const Ptr<corev1::Node>& previous,
                                      const Ptr<corev1::Node>& current) {
  if (!current) {
    forget(previous->name());
    pending_.erase(previous->name());
    return;
  }
  for (Family& f : families_) {
    const auto conflict = f.allocator.set(current);
    if (!conflict) continue;
    const auto& [first, node] = *conflict;
    event(*node, "Warning", "CIDRConflict",
          "Pod CIDR " + node->spec().pod_cidr() + " is also assigned to node " + first->name() +
              "; delete this Node and restart skiff on it to allocate a new one");
    log::error("controllers", "two nodes have the same pod CIDR",
               {{"node", node->name()}, {"other_node", first->name()}});
  }
  // The pods of a virtual node need no routable addresses.
  if (current->spec().pod_cidrs().empty() && has_kubelet(*current) && !current->deleting() &&
      !wellknown::is_virtual(current->json())) {
    pending_.insert(current->name());
  } else {
    pending_.erase(current->name());
  }
}

// The nodes without a range, oldest first.
std::vector<NodeWithPodIps> NodeIpamController::pending_nodes() const {
  std::vector<NodeWithPodIps> out;
  for (const std::string& name : pending_) {
    NodeWithPodIps node{nodes_.get("", name), {}};
    if (!node.node) continue;
    for (const auto& pod : pods_.by_index(kPodsByNode, name)) {
      for (std::string& address : addresses_of(*pod)) node.pod_ips.push_back(std::move(address));
    }
    out.push_back(std::move(node));
  }
  std::ranges::sort(out, {}, [](const NodeWithPodIps& n) {
    return std::pair(created_at(*n.node), n.node->name());
  });
  return out;
}

// A node has a range of every family or none at all.
NodeIpamController::Assignments NodeIpamController::assign_cidrs(
    const std::vector<NodeWithPodIps>& nodes, std::vector<Ptr<corev1::Node>>* unassigned) {
  std::map<std::string, std::pair<Ptr<corev1::Node>, Ranges>> assignments;
  for (std::size_t i = 0; i < families_.size(); ++i) {
    const auto has_orphaned_pods = [&](std::uint32_t number) {
      return std::ranges::any_of(
          pods_.by_index(kPodsByCidr, key_of(i, number)),
          [&](const auto& pod) { return !nodes_.get("", pod->spec().node_name()); });
    };
    const CidrPlan plan =
        families_[i].allocator.assign_cidrs(nodes, families_[i].next, has_orphaned_pods);
    families_[i].next = plan.next;
    for (const auto& [node, range] : plan.assignments) {
      auto& entry = assignments[node->name()];
      entry.first = node;
      entry.second.push_back(range);
    }
  }
  Assignments out;
  for (const NodeWithPodIps& n : nodes) {
    auto& entry = assignments[n.node->name()];
    if (entry.second.size() == families_.size()) {
      out.push_back(std::move(entry));
    } else {
      forget(n.node->name());
      unassigned->push_back(n.node);
    }
  }
  return out;
}

void NodeIpamController::report_exhaustion(const std::vector<Ptr<corev1::Node>>& unassigned) {
  std::set<std::string> warned;
  for (const Ptr<corev1::Node>& node : unassigned) {
    warned.insert(node->uid());
    if (warned_.contains(node->uid())) continue;
    event(*node, "Normal", "CIDRNotAvailable",
          "Node " + node->name() + " status is now: CIDRNotAvailable");
    log::error("controllers", "failed to allocate pod CIDR: the cluster CIDR is exhausted",
               {{"node", node->name()}, {"clusterCIDR", cluster_cidr_}});
  }
  warned_ = std::move(warned);
}

Task<Result<Outcome>> NodeIpamController::reconcile(NamespacedName) {
  Outcome outcome;
  const std::vector<NodeWithPodIps> nodes = pending_nodes();
  std::vector<Ptr<corev1::Node>> unassigned;
  const Assignments assignments = assign_cidrs(nodes, &unassigned);
  report_exhaustion(unassigned);
  if (!unassigned.empty()) outcome.requeue_after = kIpamRecheckPeriod;
  std::vector<Write> writes;
  for (const auto& [node, ranges] : assignments) writes.push_back(pod_cidr_patch(*node, ranges));
  if (writes.empty()) co_return outcome;
  const auto results = co_await context_.client->batch(std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto& [node, ranges] = assignments[i];
    if (results[i]) {
      outcome.wrote(nodes_.untyped(), **results[i]);
      log::info("controllers", "pod CIDR allocated",
                {{"node", node->name()}, {"podCIDR", ranges.front().to_string()}});
      continue;
    }
    // The node may have been deleted or assigned another CIDR, so use the cached state.
    const Ptr<corev1::Node> known = nodes_.get("", node->name());
    forget(node->name());
    if (known) {
      for (Family& f : families_) f.allocator.set(known);
    }
    if (results[i].error().code == Code::not_found) continue;
    event(*node, "Normal", "CIDRAssignmentFailed",
          "Node " + node->name() + " status is now: CIDRAssignmentFailed");
    outcome.retry = results[i].error();
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_node_ipam(Context context, const Options& options) {
  constexpr std::uint8_t kLengthV6 = 64;  // as upstream's --node-cidr-mask-size-ipv6
  std::vector<NodeIpamController::Family> families;
  for (const std::string_view text : split_nonempty(options.cluster_cidr, ",")) {
    const auto range = Cidr::parse(text);
    if (!range) return nullptr;
    families.push_back({CidrAllocator(*range, range->v6 ? kLengthV6 : options.node_cidr_length)});
  }
  if (families.empty()) return nullptr;
  return std::make_unique<NodeIpamController>(context, options.cluster_cidr, std::move(families));
}

}  // namespace skiff::controllers

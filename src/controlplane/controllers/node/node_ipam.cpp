// The node IPAM controller: allocates each node's pod CIDR once; one per family with dual-stack.
#include <ranges>

#include "controller.hpp"
#include "node/node_ipam_plan.hpp"
#include "pod_index.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/text.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

// Each allocation depends on all others, so a single key serializes them.
const NamespacedName kAllNodes{"", "all nodes"};

constexpr const char* kByPodCidr = "nodeipam: block";  // an index of nodes, and one of pods
constexpr const char* kLacksPodCidr = "no pod CIDR";   // a key of the first

using Ranges = std::vector<Prefix>;
using CidrFamilies = std::vector<CidrAllocator>;

// The pods of a virtual node need no routable addresses.
bool lacks_pod_cidr(corev1::Node node) {
  return node.is_set() && node.spec().pod_cidrs().empty() && !node.deleting() &&
         !wellknown::is_virtual(node.json());
}

Ranges occupied_ranges(corev1::Node node) {
  Ranges out;
  for (const auto& cidr : node.spec().pod_cidrs()) {
    if (const auto range = Prefix::parse(cidr)) out.push_back(*range);
  }
  return out;
}

Ranges occupied_ranges(corev1::Pod pod) {
  Ranges out;
  if (pod.spec().host_network() || api::is_pod_terminal(pod)) return out;
  for (const corev1::PodIP entry : pod.status().pod_ips()) {
    if (const auto ip = IpAddress::parse(entry.ip()))
      out.push_back({*ip, static_cast<std::uint8_t>(ip->view().size() * 8)});
  }
  return out;
}

std::vector<std::string> block_keys(const CidrFamilies& families, const Ranges& ranges) {
  std::vector<std::string> keys;
  for (const CidrAllocator& family : families) {
    for (const Prefix& range : ranges) {
      if (const auto block = family.block_of(range)) keys.push_back(block->to_string());
    }
  }
  return keys;
}

auto node_age_order(const Ptr<corev1::Node>& node) {
  return std::pair(created_at(*node), node->name());
}

// Parses each time once, instead of in every comparison.
std::vector<Ptr<corev1::Node>> oldest_first(std::vector<Ptr<corev1::Node>> nodes) {
  std::map<decltype(node_age_order(nodes[0])), Ptr<corev1::Node>> by_age;
  for (const Ptr<corev1::Node>& node : nodes) by_age.emplace(node_age_order(node), node);
  std::ranges::move(by_age | std::views::values, nodes.begin());
  return nodes;
}

Write pod_cidr_patch(corev1::Node node, const Ranges& ranges) {
  Write write;
  const auto spec = api::edit<corev1::Node>(write.object).spec();
  spec.set_pod_cidr(ranges.front().to_string());
  for (const Prefix& range : ranges) spec.pod_cidrs().add(range.to_string());
  write.type = Write::Type::patch;
  write.ref = resources::kNodes.at("", node.name());
  return write;
}

class NodeIpamController final : public LoopController {
 public:
  NodeIpamController(Context context, const CidrFamilies& families)
      : LoopController(context, "nodeipam"), families_(families) {
    index_by_node(pods_);
    // Copies, because the indexes outlive this controller if it is restarted.
    pods_.add_index(kByPodCidr, [families](corev1::Pod pod) {
      return block_keys(families, occupied_ranges(pod));
    });
    nodes_.add_index(kByPodCidr, [families](corev1::Node node) -> std::vector<std::string> {
      if (lacks_pod_cidr(node)) return {kLacksPodCidr};
      return block_keys(families, occupied_ranges(node));
    });
    on_change(nodes_, [this](const Ptr<corev1::Node>& previous, const Ptr<corev1::Node>& current) {
      // Once the cluster CIDR is exhausted, each reconcile goes through all the nodes that wait.
      if (!current || lacks_pod_cidr(*previous) != lacks_pod_cidr(*current))
        enqueue(kAllNodes, batch_period(nodes_.count_by_index(kByPodCidr, kLacksPodCidr)));
      if (previous->spec().pod_cidrs().empty()) report_conflicts(current);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void report_conflicts(const Ptr<corev1::Node>& node) const;
  std::optional<Prefix> choose(CidrAllocator& family, corev1::Node node, bool exhausted) const;
  void report(corev1::Node node, const char* reason) const {
    event(node, "Normal", reason, fmt::format("Node {} status is now: {}", node.name(), reason));
  }

  CidrFamilies families_;
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  // By the name of a node that has no CIDR in the cache; a write that failed may have been applied.
  // Empty if none was left.
  std::map<std::string, Ranges> assigned_;
  std::set<Prefix> reserved_;  // all of these ranges
};

void NodeIpamController::report_conflicts(const Ptr<corev1::Node>& node) const {
  const auto report_owner = [&](const Prefix& block) {
    for (const auto& other : nodes_.by_index(kByPodCidr, block.to_string())) {
      if (other->name() == node->name()) continue;
      const bool is_newer = node_age_order(other) < node_age_order(node);
      const corev1::Node newer = is_newer ? *node : *other, older = is_newer ? *other : *node;
      event(newer, "Warning", "CIDRConflict",
            "Pod CIDR " + newer.spec().pod_cidr() + " is also assigned to node " + older.name() +
                "; delete this Node and restart skiff on it to allocate a new one");
      log::error("controllers", "two nodes have the same pod CIDR",
                 {{"node", newer.name()}, {"other_node", older.name()}});
      return true;
    }
    return false;
  };
  for (const CidrAllocator& family : families_) {
    for (const Prefix& range : occupied_ranges(*node)) {
      if (const auto block = family.block_of(range);
          block && family.find_taken(*block, report_owner))
        return;
    }
  }
}

// Pods outlive their Node for a while. Their range is kept for it, in case it comes back.
std::optional<Prefix> NodeIpamController::choose(CidrAllocator& family, corev1::Node node,
                                                 bool exhausted) const {
  const auto has_owner = [this](const Prefix& block) {
    return reserved_.contains(block) || nodes_.count_by_index(kByPodCidr, block.to_string()) > 0;
  };
  for (const PodPtr& pod : pods_.by_index(kPodsByNode, node.name())) {
    for (const Prefix& address : occupied_ranges(*pod)) {
      const std::optional<Prefix> subnet = family.block_of(address);
      if (subnet && !family.find_taken(*subnet, has_owner)) return subnet;
    }
  }
  if (exhausted) return std::nullopt;
  const auto keeps_range = [this](const PodPtr& pod) {
    const Ptr<corev1::Node> host = nodes_.get("", pod->spec().node_name());
    return !host || lacks_pod_cidr(*host);
  };
  return family.next_free([&](const Prefix& block) {
    return has_owner(block) ||
           std::ranges::any_of(pods_.by_index(kByPodCidr, block.to_string()), keeps_range);
  });
}

Task<Result<Outcome>> NodeIpamController::reconcile(NamespacedName) {
  constexpr Duration kPodRemovalRecheck =
      15s;  // a deleted node's CIDR is free once its pods are gone
  Outcome outcome;
  std::erase_if(assigned_, [this](const auto& entry) {
    return !lacks_pod_cidr(*nodes_.get("", entry.first));
  });
  reserved_.clear();
  for (const auto& entry : assigned_) reserved_.insert(entry.second.begin(), entry.second.end());
  const auto nodes = oldest_first(nodes_.by_index(kByPodCidr, kLacksPodCidr));
  std::vector<Ptr<corev1::Node>> served;
  std::vector<Write> writes;
  for (const Ptr<corev1::Node>& node : nodes) {
    const bool is_new = !assigned_.contains(node->name());
    Ranges& ranges = assigned_[node->name()];
    for (std::size_t i = ranges.size(); i < families_.size(); ++i) {
      if (const auto range = choose(families_[i], *node, outcome.requeue_after.has_value()))
        ranges.push_back(*range);
    }
    if (ranges.size() == families_.size()) {
      reserved_.insert(ranges.begin(), ranges.end());
      writes.push_back(pod_cidr_patch(*node, ranges));
      served.push_back(node);
      continue;
    }
    ranges.clear();  // a node has a range of every family, or none at all
    outcome.requeue_after = kPodRemovalRecheck;
    if (!is_new) continue;
    report(*node, "CIDRNotAvailable");
    log::error("controllers", "failed to allocate pod CIDR: the cluster CIDR is exhausted",
               {{"node", node->name()}});
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto& node = served[i]->name();
    if (results[i]) {
      outcome.wrote(nodes_.untyped(), **results[i]);
      log::info("controllers", "pod CIDR allocated",
                {{"node", node}, {"podCIDR", assigned_.at(node).front().to_string()}});
    } else if (results[i].error().code != Code::not_found) {
      report(*served[i], "CIDRAssignmentFailed");
      outcome.retry = results[i].error();
    }
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_node_ipam(Context context, const Options& options) {
  constexpr std::uint8_t kLengthV6 = 64;  // as upstream's --node-cidr-mask-size-ipv6
  CidrFamilies families;
  for (const std::string_view text : split_nonempty(options.cluster_cidr, ",")) {
    const auto range = Prefix::parse(text);
    if (!range) return nullptr;
    families.emplace_back(*range, range->address.v6 ? kLengthV6 : options.node_cidr_length);
  }
  if (families.empty()) return nullptr;
  return std::make_unique<NodeIpamController>(context, families);
}

}  // namespace skiff::controllers

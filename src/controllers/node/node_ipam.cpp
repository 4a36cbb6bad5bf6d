// The node IPAM controller: allocates each node's pod CIDR once; one per family with dual-stack.
#include <sstream>

#include "controller.hpp"
#include "node/node_ipam_plan.hpp"
#include "node/node_plan.hpp"
#include "skiff/api/simulated_node.hpp"

namespace skiff::controllers {
namespace {

// Each allocation depends on all others, so a single key serializes them.
const NamespacedName kAllNodes{"", "all nodes"};
// A deleted node's CIDR becomes free once its pods are removed.
constexpr Duration kRecheckPeriod = 15s;

constexpr const char* kPodsByCidr = "nodeipam: family and number of the range";

bool same_cidrs(const api::Object& a, const api::Object& b) {
  return a.uid() == b.uid() && a["spec"]["podCIDRs"] == b["spec"]["podCIDRs"];
}

// A Node gets no CIDR until a kubelet has reported for it, so that it uses up no range and its
// creator can still replace it unchanged.
bool has_machine(const api::Object& node) {
  return !node["status"]["nodeInfo"]["kubeletVersion"].as_string().empty();
}

using Ranges = std::vector<Cidr>;

Write ranges_write(const api::Object& node, const Ranges& ranges) {
  Value spec = Value::object({{"podCIDR", Value(ranges.front().to_string())}});
  for (const Cidr& range : ranges) spec.member("podCIDRs").push_back(range.to_string());
  Write write;
  write.type = Write::Type::patch;
  write.ref = resources::kNodes.at("", node.name());
  write.object = Value::object();
  write.object.set("spec", std::move(spec));
  return write;
}

class NodeIpamController final : public LoopController {
 public:
  // One of the cluster's ranges.
  struct Family {
    CidrAllocator book;
    std::uint32_t next = 0;
  };

  NodeIpamController(Context context, std::string cluster, std::vector<Family> families)
      : LoopController(context),
        cluster_(std::move(cluster)),
        families_(std::move(families)),
        nodes_(informer(resources::kNodes)),
        pods_(informer(resources::kPods)) {
    pods_.add_index(kPodsByNode, node_of_pod);
    // A copy, because the index outlives this controller if it is restarted.
    pods_.add_index(kPodsByCidr, [families = families_](const api::Object& pod) {
      std::vector<std::string> keys;
      for (const std::string& address : addresses_of(pod)) {
        for (std::size_t i = 0; i < families.size(); ++i) {
          if (const auto number = families[i].book.number_of(address)) {
            keys.push_back(key_of(i, *number));
          }
        }
      }
      return keys;
    });
  }

  std::string_view name() const override { return "nodeipam"; }

  void watch(WorkQueue& queue) override {
    nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!previous || !current || !same_cidrs(*previous, *current) ||
          has_machine(*previous) != has_machine(*current)) {
        note(previous, current);
        if (!without_.empty()) queue.add(kAllNodes);
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  using Given = std::vector<std::pair<ObjectPtr, Ranges>>;

  static std::string key_of(std::size_t family, std::uint32_t number) {
    return std::to_string(family) + "/" + std::to_string(number);
  }
  // Empty for pods without their own IP addresses.
  static std::vector<std::string> addresses_of(const api::Object& pod) {
    std::vector<std::string> out;
    if (pod["spec"]["hostNetwork"].as_bool() || api::is_pod_terminal(pod.root())) return out;
    for (const Value& ip : pod["status"]["podIPs"].items()) out.push_back(ip["ip"].as_string());
    const std::string& only = pod["status"]["podIP"].as_string();
    if (out.empty() && !only.empty()) out.push_back(only);
    return out;
  }
  void note(const ObjectPtr& previous, const ObjectPtr& current);
  void forget(const std::string& node) {
    for (Family& f : families_) f.book.remove(node);
  }
  std::vector<NodeInUse> nodes_in_use() const;
  Given assign_cidrs(const std::vector<NodeInUse>& nodes, std::vector<ObjectPtr>* omitted);
  void report(const std::vector<ObjectPtr>& omitted);

  std::string cluster_;
  std::vector<Family> families_;
  Informer& nodes_;
  Informer& pods_;
  std::set<std::string> without_;  // names of nodes that have no range
  std::set<std::string> warned_;   // uids of nodes for which none was left
};

void NodeIpamController::note(const ObjectPtr& previous, const ObjectPtr& current) {
  if (!current) {
    forget(previous->name());
    without_.erase(previous->name());
    return;
  }
  for (Family& f : families_) {
    const auto doubled = f.book.set(current);
    if (!doubled) continue;
    const auto& [first, node] = *doubled;
    event(*node, "Warning", "CIDRConflict",
          "Pod CIDR " + (*node)["spec"]["podCIDR"].as_string() + " is also assigned to node " +
              first->name() + "; delete this Node and restart skiff on it to allocate a new one");
    log::error("controllers", "two nodes have the same pod CIDR",
               {{"node", node->name()}, {"other_node", first->name()}});
  }
  // The pods of a simulated node have addresses that lead nowhere.
  if ((*current)["spec"]["podCIDRs"].empty() && has_machine(*current) &&
      !api::is_simulated(current->root())) {
    without_.insert(current->name());
  } else {
    without_.erase(current->name());
  }
}

// The nodes without a range, oldest first.
std::vector<NodeInUse> NodeIpamController::nodes_in_use() const {
  std::vector<NodeInUse> out;
  for (const std::string& name : without_) {
    NodeInUse node{nodes_.get("", name), {}};
    if (!node.node) continue;
    for (const ObjectPtr& pod : pods_.by_index(kPodsByNode, name)) {
      for (std::string& address : addresses_of(*pod)) node.pod_ips.push_back(std::move(address));
    }
    out.push_back(std::move(node));
  }
  std::ranges::sort(
      out, {}, [](const NodeInUse& n) { return std::pair(created_at(*n.node), n.node->name()); });
  return out;
}

// A node has a range of every family or none at all.
NodeIpamController::Given NodeIpamController::assign_cidrs(const std::vector<NodeInUse>& nodes,
                                                           std::vector<ObjectPtr>* omitted) {
  std::map<std::string, std::pair<ObjectPtr, Ranges>> given;
  for (std::size_t i = 0; i < families_.size(); ++i) {
    const auto haunted = [&](std::uint32_t number) {
      return std::ranges::any_of(pods_.by_index(kPodsByCidr, key_of(i, number)),
                                 [&](const ObjectPtr& pod) {
                                   return !nodes_.get("", (*pod)["spec"]["nodeName"].as_string());
                                 });
    };
    const CidrPlan plan = families_[i].book.assign_cidrs(nodes, families_[i].next, haunted);
    families_[i].next = plan.next;
    for (const auto& [node, range] : plan.assignments) {
      auto& entry = given[node->name()];
      entry.first = node;
      entry.second.push_back(range);
    }
  }
  Given out;
  for (const NodeInUse& n : nodes) {
    auto& entry = given[n.node->name()];
    if (entry.second.size() == families_.size()) {
      out.push_back(std::move(entry));
    } else {
      forget(n.node->name());
      omitted->push_back(n.node);
    }
  }
  return out;
}

void NodeIpamController::report(const std::vector<ObjectPtr>& omitted) {
  std::set<std::string> failured;
  for (const ObjectPtr& node : omitted) {
    failured.insert(node->uid());
    if (warned_.contains(node->uid())) continue;
    event(*node, "Normal", "CIDRNotAvailable",
          "Node " + node->name() + " status is now: CIDRNotAvailable");
    log::error("controllers", "failed to allocate pod CIDR: the cluster CIDR is exhausted",
               {{"node", node->name()}, {"clusterCIDR", cluster_}});
  }
  warned_ = std::move(failured);
}

Task<Result<Outcome>> NodeIpamController::reconcile(NamespacedName) {
  Outcome outcome;
  const std::vector<NodeInUse> nodes = nodes_in_use();
  std::vector<ObjectPtr> omitted;
  const Given given = assign_cidrs(nodes, &omitted);
  report(omitted);
  if (!omitted.empty()) outcome.requeue_after = kRecheckPeriod;
  std::vector<Write> writes;
  for (const auto& [node, ranges] : given) writes.push_back(ranges_write(*node, ranges));
  if (writes.empty()) co_return outcome;
  const auto results = co_await context_.client->batch(std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto& [node, ranges] = given[i];
    if (results[i]) {
      outcome.wrote(nodes_, **results[i]);
      log::info("controllers", "pod CIDR allocated",
                {{"node", node->name()}, {"podCIDR", ranges.front().to_string()}});
      continue;
    }
    // The node may have been deleted or assigned another CIDR, so use the cached state.
    const ObjectPtr known = nodes_.get("", node->name());
    forget(node->name());
    if (known) {
      for (Family& f : families_) f.book.set(known);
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
  std::istringstream list(options.cluster_cidr);
  for (std::string text; std::getline(list, text, ',');) {
    const auto range = Cidr::parse(text);
    if (!range) return nullptr;
    families.push_back({CidrAllocator(*range, range->v6 ? kLengthV6 : options.node_cidr_length)});
  }
  if (families.empty()) return nullptr;
  return std::make_unique<NodeIpamController>(context, options.cluster_cidr, std::move(families));
}

}  // namespace skiff::controllers

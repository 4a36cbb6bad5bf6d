// The scheduler's cache of nodes and pods.
#include "skiff/scheduler/snapshot.hpp"

namespace skiff::scheduler {

using api::Value;

namespace {
constexpr const char* kZone = "topology.kubernetes.io/zone";

template <class Key>
void add_to(std::unordered_map<Key, std::size_t>& counts, const Key& key, int change) {
  std::size_t& n = counts[key];
  n = change > 0 ? n + 1 : n - 1;
  if (n == 0) counts.erase(key);
}
}  // namespace

const std::string* NodeInfo::label(const std::string& key) const {
  const Value* value = labels.find(key);
  return value != nullptr ? &value->as_string() : nullptr;
}

void NodeInfo::set_node(const api::Object& node) {
  name = node.name();
  labels = node.labels();
  const Value& spec = node["spec"];
  unschedulable = spec["unschedulable"].as_bool();
  taints.clear();
  for (const Value& t : spec["taints"].items()) {
    taints.push_back({t["key"].as_string(), t["value"].as_string(), t["effect"].as_string()});
  }
  allocatable = Resources::parse(node["status"]["allocatable"]);
  images.clear();
  for (const Value& image : node["status"]["images"].items()) {
    for (const Value& n : image["names"].items()) {
      images[n.as_string()] = image["sizeBytes"].as_int();
    }
  }
}

void NodeInfo::add_pod(PodInfoPtr pod) {
  requested.add(pod->requests);
  nonzero_requested.add(pod->nonzero_requests);
  if (pod->has_affinity()) ++affinity_pods;
  pods.push_back(std::move(pod));
}

PodInfoPtr NodeInfo::remove_pod(const std::string& uid) {
  const auto it =
      std::find_if(pods.begin(), pods.end(), [&](const PodInfoPtr& p) { return p->uid == uid; });
  if (it == pods.end()) return nullptr;
  requested.subtract((*it)->requests);
  nonzero_requested.subtract((*it)->nonzero_requests);
  if ((*it)->has_affinity()) --affinity_pods;
  std::swap(*it, pods.back());
  PodInfoPtr removed = std::move(pods.back());
  pods.pop_back();
  return removed;
}

void Topology::set(const NodeInfo& node, const std::string* value) {
  if (node.position >= domains_.size()) domains_.resize(node.position + 1);
  const auto next = static_cast<std::uint32_t>(numbers_.size());
  domains_[node.position] = value ? numbers_.try_emplace(*value, next).first->second : kNone;
}

std::shared_ptr<const Topology> Snapshot::topology(const std::string& label) const {
  if (const auto known = topologies_.find(label); known != topologies_.end()) return known->second;
  constexpr std::size_t kMaxLabels = 64;  // pods may name any
  if (topologies_.size() == kMaxLabels) topologies_.clear();
  auto created = std::make_shared<Topology>();
  for (const NodeInfo* node : order_) created->set(*node, node->label(label));
  return topologies_[label] = std::move(created);
}

void Snapshot::touched(const NodeInfo* node) {
  if (node == nullptr || node->position == NodeInfo::kNoDomain) return;
  for (Observer* observer : observers_) observer->touched(*node);
}

void Snapshot::changed() {
  for (Observer* observer : observers_) observer->changed();
}

void Snapshot::mark_victim(const std::string& uid) {
  victims_.insert(uid);
  if (const auto at = pod_node_.find(uid); at != pod_node_.end()) touched(find(at->second));
}

void Snapshot::unmark_victim(const std::string& uid) {
  victims_.erase(uid);
  if (const auto at = pod_node_.find(uid); at != pod_node_.end()) touched(find(at->second));
}

NodeInfo* Snapshot::find(const std::string& name) const {
  const auto it = by_name_.find(name);
  return it != by_name_.end() ? it->second.get() : nullptr;
}

void Snapshot::set_node(const api::Object& node) {
  auto& info = by_name_[node.name()];
  if (!info) info = std::make_unique<NodeInfo>();
  if (info->position == NodeInfo::kNoDomain) {
    info->position = order_.size();
    order_.push_back(info.get());
  } else {
    count_node(*info, -1);
  }
  info->set_node(node);
  count_node(*info, 1);
  for (const auto& [label, topology] : topologies_) topology->set(*info, info->label(label));
  changed();
}

void Snapshot::count_node(const NodeInfo& node, int change) {
  for (const auto& [image, size] : node.images) add_to(image_nodes_, image, change);
  if (const std::string* zone = node.label(kZone)) add_to(zones_, *zone, change);
}

void Snapshot::remove_node(const std::string& name) {
  const auto it = by_name_.find(name);
  if (it == by_name_.end()) return;
  NodeInfo& node = *it->second;
  if (node.position == NodeInfo::kNoDomain) return;
  count_node(node, -1);
  topologies_.clear();
  changed();
  // The last one takes its place: order means nothing.
  order_[node.position] = order_.back();
  order_[node.position]->position = node.position;
  order_.pop_back();
  node.position = NodeInfo::kNoDomain;
  if (node.pods.empty()) by_name_.erase(it);
}

void Snapshot::place(PodInfoPtr pod, const std::string& node) {
  auto& info = by_name_[node];
  if (!info) {  // a pod can be seen before its node
    info = std::make_unique<NodeInfo>();
    info->name = node;
  }
  pod_node_[pod->uid] = node;
  ++priorities_[pod->priority];
  count(*pod, *info, 1);
  info->add_pod(std::move(pod));
}

void Snapshot::count(const PodInfo& pod, const NodeInfo& node, int change) {
  if (node.position != NodeInfo::kNoDomain) {
    for (Observer* observer : observers_) observer->moved(pod, node, change);
  }
  if (pod.has_affinity()) affinity_pods_ = change > 0 ? affinity_pods_ + 1 : affinity_pods_ - 1;
  if (pod.deleting || pod.controller_uid.empty()) return;
  const auto family = siblings_.try_emplace(pod.controller_uid).first;
  const auto here = family->second.try_emplace(&node, 0).first;
  here->second += change;
  if (here->second == 0) family->second.erase(here);
  if (family->second.empty()) siblings_.erase(family);
}

void Snapshot::remove_pod(const std::string& uid) {
  assumed_.erase(uid);
  clear_nomination(uid);
  const auto it = pod_node_.find(uid);
  if (it == pod_node_.end()) return;
  const auto node = by_name_.find(it->second);
  if (node != by_name_.end()) {
    if (const PodInfoPtr removed = node->second->remove_pod(uid)) {
      const auto at = priorities_.find(removed->priority);
      if (--at->second == 0) priorities_.erase(at);
      count(*removed, *node->second, -1);
    }
    const bool exists = node->second->position != NodeInfo::kNoDomain;
    if (node->second->pods.empty() && !exists) by_name_.erase(node);
  }
  pod_node_.erase(it);
}

void Snapshot::set_pod(PodInfoPtr pod) {
  // An update that does not carry the binding yet must not undo an assumption.
  if (pod->node_name.empty() && assumed_.contains(pod->uid) && !pod->terminal) return;
  remove_pod(pod->uid);
  if (pod->node_name.empty() || pod->terminal) return;
  const std::string node = pod->node_name;
  place(std::move(pod), node);
}

void Snapshot::nominate(PodInfoPtr pod, const std::string& node) {
  clear_nomination(pod->uid);
  NodeInfo* info = find(node);
  if (info == nullptr) return;
  nominated_[pod->uid] = node;
  if (!pod->anti_affinity.empty()) repelling_.insert(pod->uid);
  info->nominated.push_back(std::move(pod));
  touched(info);
}

const NodeInfo* Snapshot::nominated_node_of(const std::string& uid) const {
  const auto at = nominated_.find(uid);
  return at != nominated_.end() ? find(at->second) : nullptr;
}

void Snapshot::clear_nomination(const std::string& uid) {
  const auto at = nominated_.find(uid);
  if (at == nominated_.end()) return;
  if (NodeInfo* node = find(at->second)) {
    std::erase_if(node->nominated, [&](const PodInfoPtr& pod) { return pod->uid == uid; });
    touched(node);
  }
  repelling_.erase(uid);
  nominated_.erase(at);
}

void Snapshot::assume(const PodInfoPtr& pod, const std::string& node) {
  remove_pod(pod->uid);
  place(pod, node);
  assumed_[pod->uid] = node;
}

void Snapshot::forget(const std::string& uid) {
  if (assumed_.contains(uid)) remove_pod(uid);
}

void Snapshot::set_namespace(const std::string& name, Value labels) {
  namespaces_[name] = std::move(labels);
  changed();
}

void Snapshot::remove_namespace(const std::string& name) {
  namespaces_.erase(name);
  changed();
}

const Value& Snapshot::namespace_labels(const std::string& name) const {
  static const Value kNone;
  const auto it = namespaces_.find(name);
  return it != namespaces_.end() ? it->second : kNone;
}

void Snapshot::set_service(const api::NamespacedName& key, const Value& selector) {
  changed();
  if (selector.empty()) {
    services_.erase(key);
  } else {
    services_.insert_or_assign(key, api::LabelSelector::from_map(selector));
  }
}

api::LabelSelector Snapshot::services_of(const PodInfo& pod) const {
  api::LabelSelector out;
  for (auto at = services_.lower_bound({pod.key.ns, ""});
       at != services_.end() && at->first.ns == pod.key.ns; ++at) {
    if (!at->second.matches(pod.labels)) continue;
    for (const auto& requirement : at->second.requirements()) out.add(requirement);
  }
  return out;
}

const PodCountsByNode& Snapshot::siblings(const std::string& controller_uid) const {
  static const PodCountsByNode kNone;
  const auto it = siblings_.find(controller_uid);
  return it != siblings_.end() ? it->second : kNone;
}

std::size_t Snapshot::nodes_with_image(const std::string& image) const {
  const auto it = image_nodes_.find(image);
  return it != image_nodes_.end() ? it->second : 0;
}

bool term_matches(const PodAffinityTerm& term, const PodInfo& pod, const Snapshot& snapshot) {
  const bool in_namespace =
      std::find(term.namespaces.begin(), term.namespaces.end(), pod.key.ns) !=
          term.namespaces.end() ||
      (term.ns_selector && term.ns_selector->matches(snapshot.namespace_labels(pod.key.ns)));
  return in_namespace && term.selector.matches(pod.labels);
}

}  // namespace skiff::scheduler

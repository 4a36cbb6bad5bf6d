#include "gc/owner_graph.hpp"

#include <algorithm>

#include "skiff/lib/base/fnv.hpp"

namespace skiff::controllers {

std::uint32_t owner_location(const std::string& ns, api::metav1::OwnerReference owner) {
  return (fnv1a_32(ns) * 31 + fnv1a_32(owner.kind())) * 31 + fnv1a_32(owner.name());
}

GraphNode GraphNode::from(std::uint16_t resource, api::metav1::PartialObjectMetadata object) {
  GraphNode node;
  node.uid = object.uid();
  node.resource = resource;
  node.key = object.key();
  for (const auto owner : object.metadata().owner_references()) {
    node.owners.push_back(
        {owner.uid(), owner.block_owner_deletion(), owner_location(object.ns(), owner)});
  }
  node.deleting = object.deleting();
  node.foreground = node.deleting && object.has_finalizer("foregroundDeletion");
  node.orphaning = node.deleting && object.has_finalizer("orphan");
  return node;
}

const GraphNode* OwnerGraph::find(const std::string& uid) const {
  const auto it = nodes_.find(uid);
  return it == nodes_.end() ? nullptr : &it->second;
}

std::vector<const GraphNode*> OwnerGraph::dependents(const std::string& uid) const {
  std::vector<const GraphNode*> out;
  const auto it = owners_.find(uid);
  if (it == owners_.end()) return out;
  for (const std::string& dependent : it->second.dependents) {
    if (const GraphNode* node = find(dependent)) out.push_back(node);
  }
  return out;
}

std::size_t OwnerGraph::count_dependents(const std::string& uid) const {
  const auto it = owners_.find(uid);
  return it == owners_.end() ? 0 : it->second.dependents.size();
}

std::vector<const GraphNode*> OwnerGraph::blocking_dependents(const std::string& uid) const {
  std::vector<const GraphNode*> out = dependents(uid);
  std::erase_if(out, [&](const GraphNode* node) {
    return std::ranges::none_of(node->owners,
                                [&](const OwnerEdge& o) { return o.uid == uid && o.blocks; });
  });
  return out;
}

void OwnerGraph::mark_verified(const std::string& owner, std::uint16_t resource,
                               std::uint32_t location) {
  const auto it = owners_.find(owner);
  if (it == owners_.end()) return;
  it->second.verified_resource = resource;
  it->second.verified_location = location;
}

void OwnerGraph::mark_unverified(const std::string& owner) {
  const auto it = owners_.find(owner);
  if (it != owners_.end()) it->second.verified_resource.reset();
}

bool OwnerGraph::is_deleted(const std::string& owner) const {
  const auto it = owners_.find(owner);
  return it != owners_.end() && it->second.deleted;
}

bool OwnerGraph::has_any(std::uint16_t resource) const {
  const auto it = counts_.find(resource);
  return it != counts_.end() && it->second > 0;
}

// Called when an owner has one blocking dependent fewer. Adds it if it waits for them.
void OwnerGraph::recheck_owner(const std::string& owner, GcCandidates& out) const {
  const GraphNode* node = find(owner);
  if (node != nullptr && node->foreground) out.push_back({owner});
}

void OwnerGraph::link(const GraphNode& node, const OwnerEdge& owner, GcCandidates& out) {
  Owner& entry = owners_[owner.uid];
  entry.dependents.insert(node.uid);
  const GraphNode* seen = find(owner.uid);
  const bool waits = seen != nullptr && seen->foreground;
  // The owner's existence has not been verified, or it is in foreground deletion.
  if (!entry.verified_resource || entry.verified_location != owner.location || waits)
    out.push_back({node.uid});
}

void OwnerGraph::unlink(const std::string& dependent, const std::string& owner, GcCandidates& out) {
  const auto it = owners_.find(owner);
  if (it == owners_.end()) return;
  it->second.dependents.erase(dependent);
  if (it->second.dependents.empty()) owners_.erase(it);
  recheck_owner(owner, out);
}

// Removes only the graph node; dependents keep their references to it.
GcCandidates OwnerGraph::remove_node(const std::string& uid) {
  GcCandidates out;
  if (auto node = nodes_.extract(uid)) {
    --counts_[node.mapped().resource];
    for (const OwnerEdge& owner : node.mapped().owners) unlink(uid, owner.uid, out);
  }
  return out;
}

GcCandidates OwnerGraph::put(GraphNode node) {
  if (!node.needed()) return remove_node(node.uid);
  GcCandidates out;
  const std::string uid = node.uid;
  const auto [it, added] = nodes_.try_emplace(uid);
  if (added) ++counts_[node.resource];
  if (it->second == node) return out;
  const GraphNode old = std::exchange(it->second, std::move(node));
  const GraphNode& now = it->second;
  const auto blocks_by_uid = [](const GraphNode& of) {
    std::map<std::string_view, bool> blocks;
    for (const OwnerEdge& owner : of.owners) blocks.emplace(owner.uid, owner.blocks);
    return blocks;
  };
  const auto before = blocks_by_uid(old), after = blocks_by_uid(now);
  for (const OwnerEdge& owner : old.owners) {
    const auto kept = after.find(owner.uid);
    if (kept == after.end()) {
      unlink(uid, owner.uid, out);
    } else if (owner.blocks && !kept->second) {
      recheck_owner(owner.uid, out);
    }
  }
  for (const OwnerEdge& owner : now.owners) {
    if (!before.contains(owner.uid)) link(now, owner, out);
  }
  if (now.foreground && !old.foreground) {
    out.push_back({uid});
    for (const GraphNode* dependent : dependents(uid)) out.push_back({dependent->uid});
  }
  if (now.orphaning && !old.orphaning) out.push_back({uid, true});
  return out;
}

GcCandidates OwnerGraph::erase(const std::string& uid) {
  GcCandidates out = remove_node(uid);
  const auto entry = owners_.find(uid);
  if (entry == owners_.end()) return out;
  entry->second.verified_resource.reset();
  entry->second.deleted = true;
  for (const std::string& dependent : entry->second.dependents) out.push_back({dependent});
  return out;
}

GcCandidates OwnerGraph::replace(std::uint16_t resource, const std::set<std::string>& present) {
  std::set<std::string> gone;
  for (const auto& [uid, node] : nodes_) {
    if (node.resource == resource && !present.contains(uid)) gone.insert(uid);
  }
  GcCandidates out;
  for (const auto& [uid, owner] : owners_) {
    if (present.contains(uid)) continue;
    if (owner.verified_resource == resource) gone.insert(uid);
    if (owner.verified_resource) continue;
    // A lookup in progress may still report an owner whose deletion this list has skipped.
    for (const std::string& dependent : owner.dependents) out.push_back({dependent});
  }
  for (const std::string& uid : gone) {
    const GcCandidates more = erase(uid);
    out.insert(out.end(), more.begin(), more.end());
  }
  return out;
}

}  // namespace skiff::controllers

// The garbage collector's ownerReferences graph. It stores only the necessary metadata, not whole
// objects.
//
// Only objects that have owners, or that wait for their dependents, have a node. Every UID that is
// named as an owner has an entry with its dependents, whether or not the owner was ever seen: an
// owner's deletion is an event that carries its UID.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/api/views/meta.hpp"

namespace skiff::controllers {

struct OwnerEdge {
  std::string uid;
  bool blocks = false;         // blockOwnerDeletion
  std::uint32_t location = 0;  // see owner_location()
  bool operator==(const OwnerEdge&) const = default;
};

// A hash of where a dependent in `ns` looks for its owner. A UID that was found in one place says
// nothing about a reference to it with another kind or name, or from another namespace.
std::uint32_t owner_location(const std::string& ns, api::metav1::OwnerReference owner);

struct GraphNode {
  std::string uid;
  std::uint16_t resource = 0;  // the collector's number for the resource
  api::NamespacedName key;
  std::vector<OwnerEdge> owners;
  bool deleting = false;
  bool foreground = false;  // being deleted, waits for its dependents to be deleted
  bool orphaning = false;   // being deleted, waits for its dependents to be orphaned

  static GraphNode from(std::uint16_t resource, api::metav1::PartialObjectMetadata object);
  bool needed() const { return !owners.empty() || foreground || orphaning; }
  bool operator==(const GraphNode&) const = default;
};

// A work item for the garbage collector.
struct GcCandidate {
  std::string uid;
  bool orphan = false;  // orphan its dependents; otherwise consider deleting it
  auto operator<=>(const GcCandidate&) const = default;
};
using GcCandidates = std::vector<GcCandidate>;

class OwnerGraph {
 public:
  // An object appeared or changed.
  GcCandidates put(GraphNode node);
  // The object with this UID is gone.
  GcCandidates erase(const std::string& uid);
  // Applies a relist: erases the objects of `resource` whose UIDs are not in `present`.
  GcCandidates replace(std::uint16_t resource, const std::set<std::string>& present);

  const GraphNode* find(const std::string& uid) const;
  std::vector<const GraphNode*> dependents(const std::string& uid) const;  // by UID
  std::size_t count_dependents(const std::string& uid) const;
  // Returns the dependents that block a foreground deletion.
  std::vector<const GraphNode*> blocking_dependents(const std::string& uid) const;

  // Records that the API confirmed the owner's existence, so its dependents need no recheck until
  // it is erased.
  void mark_verified(const std::string& owner, std::uint16_t resource, std::uint32_t location);
  void mark_unverified(const std::string& owner);
  // Whether erase() was called for an owner that still has dependents.
  bool is_deleted(const std::string& owner) const;

  std::size_t size() const noexcept { return nodes_.size(); }
  bool has_any(std::uint16_t resource) const;

 private:
  struct Owner {
    std::set<std::string> dependents;
    std::optional<std::uint16_t> verified_resource;
    std::uint32_t verified_location = 0;
    bool deleted = false;
  };
  GcCandidates remove_node(const std::string& uid);
  void link(const GraphNode& node, const OwnerEdge& owner, GcCandidates& out);
  void unlink(const std::string& dependent, const std::string& owner, GcCandidates& out);
  void recheck_owner(const std::string& owner, GcCandidates& out) const;

  std::unordered_map<std::string, GraphNode> nodes_;
  std::unordered_map<std::string, Owner> owners_;
  std::map<std::uint16_t, std::size_t> counts_;  // nodes per resource
};

}  // namespace skiff::controllers

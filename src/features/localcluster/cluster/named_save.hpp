// A save with a name, in a directory beside the clusters (docs/decisions/0136-named-saves.md):
//
//   CLUSTERS/.save-NAME/record.json      the cluster that it belongs to
//                       saved/           as in a cluster's directory
//                       node-1/images/   empty; the image cache keeps the layers of a directory
//                                        that has this, also in release 0.2.0
//
// All functions block. Lock a cluster before a save, never after it.
#pragma once

#include <string>
#include <vector>

#include "cluster/staging.hpp"

namespace skiff::localcluster {

// Whether an argument names a file, and not a cluster or a save.
inline bool names_a_file(std::string_view text) { return text.find_first_of("./") != text.npos; }

struct SaveOwnership {
  std::string cluster;  // that it was made of and can reset; "" if that is deleted or elsewhere
  bool kept = false;    // it outlives that cluster
};

class NamedSave {
 public:
  // The save of that name beside `cluster`. Neither needs to exist. Fails with bad_request for an
  // invalid name.
  static Result<NamedSave> named(const std::string& name, const LocalCluster& cluster);
  // The caller's own, by name.
  static std::vector<NamedSave> all(const LocalCluster& cluster);

  const std::string& name() const noexcept { return name_; }
  std::string state_directory() const { return place_.file(kSaveDirectory); }
  bool exists() const;

  // Fails with forbidden if the save is another user's.
  Result<ClusterLock> lock() const;
  // The same, but also fails with not_found if there is no such save.
  Result<ClusterLock> lock_existing() const;

  Result<SaveOwnership> ownership() const;
  // These require the lock.
  Result<void> set_ownership(const SaveOwnership& ownership) const;
  // Creates or replaces the save, from the entry `name` of `staging`, which has a kSaveDirectory.
  Result<void> install(const Staging& staging, const std::string& name,
                       const SaveOwnership& ownership) const;
  // Can be repeated after a failure.
  Result<void> remove() const;

 private:
  NamedSave(std::string name, LocalCluster place)
      : name_(std::move(name)), place_(std::move(place)) {}

  std::string name_;
  LocalCluster place_;
};

// For the commands that concern no cluster: one that would be beside the caller's saves.
LocalCluster beside_own_saves();

// The names of the saves that are deleted with `cluster`.
std::vector<std::string> dependent_saves(const LocalCluster& cluster);

// Keeps a new cluster from owning the saves of an earlier one of its name that was removed by other
// means, such as release 0.2.0.
Result<void> disown_named_saves(const LocalCluster& cluster);

// Removes the named saves of a cluster that is being deleted, except for those that are kept.
Result<void> release_named_saves(const LocalCluster& cluster);

}  // namespace skiff::localcluster

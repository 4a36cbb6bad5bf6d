// The saved state of a local cluster (docs/decisions/0032-local-cluster-boundary.md). It is a
// directory whose files are never changed in place, so that saves can share them:
//
//   save.json        when, where and on which architecture it was saved
//   cluster.yaml     the cluster's settings
//   state.snapshot   the API's state, in the format of `skiff snapshot`
//   node-1/ ...      volumes, images and the other files that layout.hpp selects
//
// It has none of the cluster's keys. All functions block, and need a single-threaded caller.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "cluster/staging.hpp"
#include "saves/saved_objects.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/tree_save.hpp"

namespace skiff::localcluster {

struct SavedCluster {
  std::string directory;
  std::string origin;  // the cluster directory that the objects refer to
  WallTime time{};
  LocalClusterSettings settings;
  backup::ClusterState state;

  // Copies a running, paused or stopped cluster to the new `directory` in `staging`. Call write()
  // to complete it. `home` is where the directory will stay as one of the cluster's saves, if it
  // does; call keep_pair_record() once it is there. Requires the ClusterLock.
  static Result<SavedCluster> capture(const LocalCluster& cluster, const Staging& staging,
                                      const std::string& directory,
                                      const std::optional<std::string>& home);
  // Verifies what it reads, which may come from another machine.
  static Result<SavedCluster> read(const std::string& directory);
  // Stores the members in `directory`.
  Result<void> write() const;
  // Copies the save to the new directory `to`, sharing its files, and sets `directory` to that.
  // Call write() after changing other members.
  Result<void> share_into(const std::string& to);

  // With RestoredFiles, makes `staged` the directory of a stopped cluster, apart from its settings.
  // Uses the keys in `staged`, if it has any. Revisions continue above `min_revision`. Returns the
  // pods that were ready.
  Result<PodNames> restore_database(const std::string& staged, const LocalCluster& cluster,
                                    store::Revision min_revision) const;
};

// Lets the next save or reset skip the files that are then still as capture() has found them.
void keep_pair_record(const Staging& staging, const LocalCluster& cluster);

// The files of a save, on their way into the directory of a cluster.
class RestoredFiles {
 public:
  // Copies them to the directory `staged`, except for those that the cluster `replaced` has, which
  // may still run. Requires the lock of that. `home` is where the save is in the end.
  static Result<RestoredFiles> stage(const SavedCluster& saved, const std::string& home,
                                     const std::optional<LocalCluster>& replaced,
                                     const Staging& staging, const std::string& staged);
  // Adds the others, and the own save of the replaced cluster, which must have stopped.
  Result<void> complete() const;
  // Call it between Staging::install() and the start. Removes the files that were replaced, and
  // lets the next save or reset skip the files that are then unchanged.
  void record(const LocalCluster& cluster) const;

 private:
  explicit RestoredFiles(sys::TreeRestore restore) : restore_(std::move(restore)) {}
  sys::TreeRestore restore_;
};

// When the save in `directory` was made, without reading its state.
Result<WallTime> time_of_save(const std::string& directory);

// Gives `staged` the keys, backups, audit logs, ports and proxy settings of the stopped `cluster`.
// Returns the last revision of its database, unless that or the keys are damaged.
Result<std::optional<store::Revision>> carry_over(const LocalCluster& cluster,
                                                  const std::string& staged);

// Runs `work` with access to the files of all users of this user's clusters. Without root, that is
// in a child process, so only the result comes back. The caller must be single-threaded.
Result<void> run_as_cluster_root(const std::function<Result<void>()>& work);

}  // namespace skiff::localcluster

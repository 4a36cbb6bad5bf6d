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
#include <string>

#include "cluster/staging.hpp"
#include "saves/saved_objects.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

struct SavedCluster {
  std::string directory;
  std::string origin;  // the cluster directory that the objects refer to
  WallTime time{};
  LocalClusterSettings settings;
  backup::ClusterState state;

  // Copies a running, paused or stopped cluster to the new `directory` in `staging`. Call write()
  // to complete it. Requires the ClusterLock.
  static Result<SavedCluster> capture(const LocalCluster& cluster, const Staging& staging,
                                      const std::string& directory);
  // Verifies what it reads, which may come from another machine.
  static Result<SavedCluster> read(const std::string& directory);
  // Stores the members in `directory`.
  Result<void> write() const;
  // Copies the save to the new directory `to`, sharing its files, and sets `directory` to that.
  // Call write() after changing other members.
  Result<void> share_into(const std::string& to);

  // The two steps that make `staged` the directory of a stopped cluster, apart from its settings.
  Result<void> restore_files(const std::string& staged) const;
  // Uses the keys in `staged`, if it has any. Revisions continue above `min_revision`. Returns the
  // pods that were ready.
  Result<PodNames> restore_database(const std::string& staged, const LocalCluster& cluster,
                                    store::Revision min_revision) const;
};

// When the save in `directory` was made, without reading its state.
Result<WallTime> time_of_save(const std::string& directory);

// Copies `from` to the new directory `to`, sharing its files.
Result<void> share_tree(const std::string& from, const std::string& to);

// Gives `staged` the keys, backups, audit logs, ports and proxy settings of the stopped `cluster`.
// Returns the last revision of its database, unless that or the keys are damaged.
Result<std::optional<store::Revision>> carry_over(const LocalCluster& cluster,
                                                  const std::string& staged);

// Runs `work` with access to the files of all users of this user's clusters. Without root, that is
// in a child process, so only the result comes back. The caller must be single-threaded.
Result<void> run_as_cluster_root(const std::function<Result<void>()>& work);

}  // namespace skiff::localcluster

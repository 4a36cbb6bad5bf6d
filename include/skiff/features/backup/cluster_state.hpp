// A cluster's API state outside a server. Snapshots, `skiff fork`, `skiff save`, `reset` and
// `clone` all read it from a source, change it if necessary, and write a snapshot or a database.
// For commands: the functions block the event loop.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/api/editor.hpp"
#include "skiff/storage/store/snapshot.hpp"

namespace skiff::backup {

// The current version of every key, without history.
struct ClusterState {
  store::Revision revision = 0;
  std::vector<store::Record> records;  // in any order
};

// Reads a database that no server has open. Fails with not_found if there is none.
Task<Result<ClusterState>> read_database(Env env, store::SqliteOptions options);
// Creates and closes a database at options.path, which must not exist, with `records` (in any
// order). Revisions continue above `min_revision`, so that watches and continue tokens from another
// history expire. It gets a new data key, under the first root key of options.encryptor.
Task<Result<void>> build_database(Env env, store::SqliteOptions options,
                                  std::vector<store::Record> records, store::Revision min_revision);

// Both use the format of store/snapshot.hpp. A file is verified, and replaced atomically.
Result<ClusterState> read_snapshot(const std::string& path, const store::SnapshotOptions& options);
Result<store::SnapshotInfo> write_snapshot(const ClusterState& state, const std::string& path,
                                           const store::SnapshotOptions& options, WallTime now);

// Removes what the cluster's CA and keys determine, and its controllers create again: the published
// CA certificates, the data keys, and the bindings of node names to keys.
void remove_published_keys(ClusterState& state);
// Removes bootstrap tokens, and the tokens in ServiceAccount token Secrets. They would give the
// holder of a copy access to the original.
void remove_tokens(ClusterState& state);

// Replaces the value of `record`, and keeps its revision.
void set_value(store::Record& record, std::string value);

// Calls `change` for each object of a built-in resource. It returns false to remove the object.
// Corrupt records are left for the server to report.
void filter_objects(ClusterState& state, const api::ResourceName& resource,
                    const std::function<bool(api::Value& object)>& change);

// Calls `change(api::Document<T>&)` for each object of the kind T.
template <class T, class F>
void edit_objects(ClusterState& state, F change) {
  filter_objects(state, T::kResource, [&](api::Value& object) {
    api::Document<T> document(std::move(object));
    change(document);
    object = std::move(document).release();
    return true;
  });
}

}  // namespace skiff::backup

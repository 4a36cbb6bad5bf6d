// Checks and repairs of the data directory at startup. All functions block. Errors are one
// user-facing line. See docs/decisions/0031-unattended-nodes.md.
#pragma once

#include <string>

#include "skiff/lib/base/env.hpp"

namespace skiff::daemon {

// DATA_DIR/node.json: what the directory was last used for.
struct NodeRecord {
  std::string node_name;
  std::string datastore;  // "sqlite" or "raft" once a local database exists, otherwise ""

  // A missing or corrupt file reads as an empty record.
  static NodeRecord read(const std::string& data_dir);
  // Does not write a file that is up to date.
  Result<void> write(const std::string& data_dir) const;
  bool operator==(const NodeRecord&) const = default;
};

// Keeps only the node name in the record. Call after the database was replaced deliberately.
Result<void> forget_datastore(const std::string& data_dir);

// Fails if this file or directory, which the data directory has held, is missing or empty.
Result<void> check_not_lost(const std::string& path);

// Creates DATA_DIR/damaged/N for a damaged database. The first two are kept; later ones get the
// directory of the third.
Result<std::string> make_damaged_directory(const std::string& data_dir);
// Moves the files of the database, which must not be open, to that directory, and returns it.
Result<std::string> archive_damaged_database(const std::string& data_dir);

// Calls keep_file() for a small file that is about to be replaced. Returns the end of a report that
// says so, or "" if that is not possible.
std::string keep_damaged_file(const std::string& data_dir, const std::string& path,
                              std::string name);

using RemoveLogs = void (*)(const std::string& kubelet_dir, const std::string& on_disk_of);

// DATA_DIR/reserve holds a few megabytes and inodes, so that skiff can start on a full disk and
// then evict pods and remove images.
//
// If the disk is full, removes rotated container logs and, if that is not enough, the reserve.
void free_space_if_full(const std::string& data_dir, RemoveLogs remove_logs);
// Creates the reserve as soon as there is room for it. Blocks only through `env.blocking`.
Task<void> restore_reserve(Env env, std::string data_dir);

// Where the runtime of the node with this data directory keeps its sockets.
std::string runtime_state_dir(const std::string& data_dir);

// The credentials that a node had before `skiff migrate`.
// The name of a key pair in DATA_DIR/pki. A token cannot take the name of a Node that is in use, so
// the node proves with this pair that the name is its own.
inline constexpr const char* kImportedNodePair = "imported-node";

}  // namespace skiff::daemon

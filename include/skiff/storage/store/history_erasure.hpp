// Removes the earlier versions of single keys from one server's history, in memory and on disk. It
// changes no current version, so servers need not do it at the same time. See "Erasure" in
// docs/internals/store.md.
#pragma once

#include <map>
#include <string>

#include "skiff/storage/store/store.hpp"

namespace skiff::store {

// For each key, the revision of a deletion. It is erased together with all versions before it.
using Erasures = std::map<std::string, Revision, std::less<>>;

// When the database is written anew, so that its unused space holds nothing. Writes wait for that.
enum class FileRewrite : std::uint8_t { if_versions_found, always };

// Implemented by the logs that can erase single keys.
class ErasableLog {
 public:
  // Durable on return. May be repeated, also after a failure.
  virtual Task<Result<void>> erase_versions(Erasures erasures, FileRewrite rewrite) = 0;

 protected:
  ~ErasableLog() = default;
};

// If false, as with etcd, erase_history() compacts all keys up to the newest of the revisions.
bool erases_single_keys(const Store& store);

// Afterwards, reads at earlier revisions lack these keys, and no watch resumes from before one of
// the revisions, because it would miss the deletion. The latter is not stored: repeat the call
// after each start.
Task<Result<void>> erase_history(Store* store, Erasures erasures, FileRewrite rewrite);

}  // namespace skiff::store

// Encrypts a running server's snapshots, with its keys and optionally its volumes.
#pragma once

#include <atomic>

#include "encrypted_snapshot.hpp"
#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/program/feature/feature.hpp"

namespace skiff::backup {

// `snapshot` is the file with the state. Thread-safe; all but the last two functions block.
class SnapshotEncryption {
 public:
  // The file is read each time: a new passphrase counts from the next snapshot on.
  SnapshotEncryption(const Feature::ServerContext& server, std::string passphrase_file);

  // Empty if a snapshot has only objects and keys.
  using Contents = std::optional<SnapshotContents>;
  Result<Contents> write_file(const std::string& snapshot, const std::string& path) const;
  // If that fails, as on a disk that is too small, it saves the objects and lists the rest.
  Result<Contents> write_file_with_volumes(const std::string& snapshot,
                                           const std::string& path) const;
  // See NodeData::failure.
  Result<Contents> stream_with_volumes(const std::string& snapshot, std::optional<Error> failure,
                                       const ByteSink& sink) const;
  // Verifies a retained snapshot, which need not be encrypted.
  Result<void> recheck(const std::string& path) const;

  // SnapshotContents::notes() of the last snapshot with volumes.
  std::vector<std::string> volume_notes() const;
  // Once this task is cancelled, work on volumes fails, so that it does not delay the server's end.
  Task<void> interrupt_when_cancelled();

 private:
  ClusterKeys current_keys() const;
  Result<Contents> record(const Result<EncryptedSnapshot>& written) const;

  Random& random_;
  const membership::Encryption& encryption_;
  std::string passphrase_file_;
  ClusterKeys keys_;
  IncludedData data_;
  std::atomic<bool> is_interrupted_ = false;
  mutable AtomicSharedPtr<const SnapshotContents> last_contents_;
};

}  // namespace skiff::backup

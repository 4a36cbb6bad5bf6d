// Holds the chunks of a snapshot until it is installed: the first in memory, and the others in a
// file without a name. They are as on the wire, so what is encrypted at rest stays encrypted.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::raft {

class ChunkSpool {
 public:
  // Without a directory, all chunks stay in memory.
  explicit ChunkSpool(std::string directory) : directory_(std::move(directory)) {}

  // Writes without syncing. The spool is unusable after a failure.
  Result<void> add(std::string_view chunk);
  // Visits the chunks in order, until a call fails. Blocks. Thread-safe once all are added.
  Result<void> read(const std::function<Result<void>(std::string_view)>& visit) const;

 private:
  std::string directory_;
  std::size_t bytes_ = 0;
  std::vector<std::string> in_memory_;
  std::vector<std::size_t> sizes_in_file_;
  UniqueFd file_;
};

}  // namespace skiff::raft

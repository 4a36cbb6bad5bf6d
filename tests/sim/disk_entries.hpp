// Raft's entries on a simulated disk.
#pragma once

#include <functional>
#include <memory>

#include "host.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::sim {

// The contents of the disk. An interrupted or failed write is partly applied.
struct EntriesFile {
  raft::Entries::Loaded stable;
  std::optional<raft::Entries::Batch> torn;  // being written

  void crash(World& world, Rng& rng, int host);
};

std::unique_ptr<raft::Entries> make_disk_entries(Disk& disk, EntriesFile& file,
                                                 LivenessPtr liveness);

}  // namespace skiff::sim

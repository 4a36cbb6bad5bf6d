// Reads the files of a Raft log, and works out what is intact and what may be lost. Blocks, and
// changes nothing. See "Lost entries" in docs/internals/raft.md.
#pragma once

#include <deque>

#include "storage/segment_format.hpp"

namespace skiff::raft {

struct Segment {
  std::uint64_t seq = 0;
  Index last_index = 0;  // highest index of an entry in it
  std::size_t end = 0;   // where its records end
};

struct StoredLog {
  Entries::Loaded loaded;
  // Unless `loaded.damage` is set:
  std::deque<Segment> segments;
  std::vector<std::uint64_t> unused;  // segments that a crash has left; not part of the log
  bool torn = false;                  // the newest segment has remains of a write after its end
  std::uint64_t highest_seq = 0;      // of any file that exists or has existed
  bool was_left_open = false;         // according to the mark
  // If `loaded.damage` is set: the entries of the intact records with which the log certainly ends.
  // An object's value could pass for the first of those records, so only a salvage uses them.
  std::vector<Entry> last_entries;
};

// The sequence numbers of the segment files, in order.
Result<std::vector<std::uint64_t>> list_segments(const std::string& directory);
// Fails only for a reason that is no damage, such as a newer format or a lack of permission.
Result<StoredLog> read_stored_log(const EntriesOptions& options);

}  // namespace skiff::raft

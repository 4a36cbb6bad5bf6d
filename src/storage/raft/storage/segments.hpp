// The Raft write-ahead log: segment files of records, each appended with one pwrite and one
// fdatasync. Blocks; use from one thread. docs/internals/raft.md describes the format.
//
// Only the last record can be torn. It was never acknowledged and is dropped; any other corruption
// is reported. Segments have a fixed size and are recycled, so writes change no file system
// metadata and cause little write amplification.
#pragma once

#include <algorithm>
#include <deque>
#include <functional>

#include "common/records.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::raft {

std::string encode_batch(const Entries::Batch& batch);
Result<Entries::Batch> decode_batch(std::string_view bytes);
// Applies `batch` to `loaded`. Returns false if they are inconsistent.
bool apply_batch(Entries::Loaded& loaded, Entries::Batch batch);

class Segments {
 public:
  // Observes every write and sync.
  struct Meter {
    std::function<void(std::size_t)> wrote = [](std::size_t) {};
    std::function<void()> synced = [] {};
  };
  static Result<std::unique_ptr<Segments>> open(EntriesOptions options, Meter meter);
  Segments(const Segments&) = delete;
  Segments& operator=(const Segments&) = delete;

  Result<Entries::Loaded> load();
  Result<void> write(const Entries::Batch& batch);

 private:
  struct Segment {
    std::uint64_t seq = 0;
    Index last_index = 0;  // highest index of an entry in it
    std::size_t end = 0;   // where its records end
  };
  Segments(EntriesOptions options, Meter meter)
      : options_(std::move(options)), meter_(std::move(meter)) {}
  std::string path(std::uint64_t seq) const;
  Result<void> list();
  Result<std::string> read_file(const std::string& path) const;
  Result<bool> read_segment(Segment& segment, bool newest, std::size_t expected_end,
                            Entries::Loaded& loaded);
  Result<void> begin_segment(std::size_t min_bytes);
  Result<int> spare_file(std::size_t bytes);
  Result<void> write_and_sync(std::string_view bytes, std::size_t at);
  Result<void> sync_directory();
  void record_written(const Entries::Batch& batch);
  void drop_old();

  EntriesOptions options_;
  Meter meter_;
  UniqueFd lock_;
  UniqueFd file_;  // of segments_.back()
  std::size_t capacity_ = 0;
  bool sync_failed_ = false;  // `file_` must not be written again
  std::deque<Segment> segments_;
  HardState state_;
  SnapshotMetadata metadata_;
  Index retain_from_ = 0;
  Index committed_ = 0;
};

}  // namespace skiff::raft

// The bytes of the Raft log's files. docs/internals/raft.md describes them. Pure.
#pragma once

#include "common/records.hpp"

namespace skiff::raft {

std::string encode_batch(const Entries::Batch& batch);
Result<Entries::Batch> decode_batch(std::string_view bytes);
// Applies `batch` to `loaded`. Returns false if they are inconsistent.
bool apply_batch(Entries::Loaded& loaded, Entries::Batch batch);
Position last_position(const Entries::Loaded& loaded);
const std::string& newest_servers(const Entries::Loaded& loaded);  // encoded; empty: none

inline constexpr std::size_t kSegmentHeaderBytes = 40;
inline constexpr std::size_t kRecordHeaderBytes = 24;
inline constexpr std::string_view kSegmentPrefix = "entries-";
inline constexpr std::string_view kMarkName = "mark";

std::string segment_name(std::uint64_t seq);

// `previous_end` is where the records of the segment before end; 0: the log begins here.
std::string encode_segment_header(std::uint64_t seq, std::uint64_t previous_end);
// Returns `previous_end`, or nothing unless `file` begins with an intact header of segment `seq`.
std::optional<std::uint64_t> decode_segment_header(std::string_view file, std::uint64_t seq);
// Fails if the intact header of `file`, which is at `path`, has a newer format.
Result<void> check_segment_format(std::string_view file, const std::string& path);

std::size_t record_bytes(std::size_t payload_bytes);
std::string encode_record(std::uint64_t seq, std::string_view payload);
// The payload of the record of segment `seq` with which `bytes` begin, if it is intact.
std::optional<std::string_view> decode_record(std::string_view bytes, std::uint64_t seq);
// Whether `bytes` begin with the header of such a record, intact or not.
bool begins_record(std::string_view bytes, std::uint64_t seq);

// Follows the last record, in the same write, so that a log that ends early is noticed. Release
// 0.1.0 takes it for unused space.
struct Trailer {
  Position last;
  std::optional<Doubt> doubt{};
};
std::string encode_trailer(std::uint64_t seq, const Trailer& trailer);
std::optional<Trailer> decode_trailer(std::string_view bytes, std::uint64_t seq);

// A place in the segments.
struct LogOffset {
  std::uint64_t seq = 0;
  std::uint64_t offset = 0;
  auto operator<=>(const LogOffset&) const = default;
};

// The file `mark`: a second copy of all but the entries, written after they are durable. It is
// synced when the segment, the state, the snapshot or the configuration changes. In between, a
// power cut may leave an earlier version.
struct Mark {
  LogOffset end;
  bool closed = false;  // this release has written nothing since
  Position last;
  HardState state;
  SnapshotMetadata snapshot;
  std::string servers;  // the newest configuration
};
std::string encode_mark(const Mark& mark);
std::optional<Mark> decode_mark(std::string_view file);

}  // namespace skiff::raft

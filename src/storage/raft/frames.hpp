// Raft wire frames, each holding a consensus message or an auxiliary one.
#pragma once

#include "common/records.hpp"
#include "comparison.hpp"
#include "doubt.hpp"
#include "engine.h"

namespace skiff::raft {

enum class FrameType : std::uint8_t {
  core = 1,
  forward = 2,        // request, ops
  results = 3,        // request, results
  read = 4,           // request: asks for a read revision
  revision = 5,       // request, result
  confirm = 6,        // term, round: asks to confirm leadership
  confirmed = 7,      // term, round: no newer leader is known
  change = 8,         // request, change type, server
  changed = 9,        // request, outcome
  snapshot = 10,      // one snapshot chunk
  snapshot_ack = 11,  // transfer, chunks received in order
  not_a_member = 12,  // the recipient is not a member
  commit = 13,  // a core message without entries that announces the commit index; not answered
  comparison_wanted = 14,  // nonce: asks the leader to compare the servers' state
  compare = 15,            // index, term: asks for a report
  report = 16,             // index, StateReport
  verdict = 17,            // index, term, the report's nonce, Integrity
  log_report = 18,         // nonce, LogReport: answers an inquiry
};

struct FrameHeader {
  FrameType type = FrameType::core;
  std::uint64_t cluster = 0;
  Id from = 0;
  Id to = 0;
  std::string address;  // of the sender
};

struct Frame {
  FrameHeader header;
  std::string_view payload;  // within the bytes that were parsed
};

std::string make_frame(const FrameHeader& header, std::string_view payload);
// bad_request: garbage, damage, or a version that this skiff does not know.
Result<Frame> parse_frame(std::string_view bytes);

struct CoreMessage {
  skiff_message fields{};  // without pointers
  std::vector<Entry> entries;
  Duration disk_latency{};  // of the sender, in whole milliseconds
};
std::string encode_core(const skiff_message& message, std::span<const Entry> entries,
                        Duration disk_latency = {});
Result<CoreMessage> decode_core(std::string_view payload);

std::string encode_report(Index index, const StateReport& report);
StateReport get_report(store::WireReader& in);  // after the index

std::string encode_log_report(std::uint64_t nonce, const LogReport& report);
Result<LogReport> get_log_report(store::WireReader& in);  // after the nonce

// Only the first chunk (seq 0) carries `metadata` and `at`.
struct SnapshotChunk {
  std::uint64_t transfer = 0;
  std::uint64_t seq = 0;
  bool last = false;
  bool repair = false;  // replaces a damaged state, but no entries
  Term term = 0;        // of the leader
  SnapshotMetadata metadata;
  store::Recovered at;
  std::string_view records;  // encoded; may be empty
};
std::string encode_chunk(const SnapshotChunk& chunk);
Result<SnapshotChunk> decode_chunk(std::string_view payload);

}  // namespace skiff::raft

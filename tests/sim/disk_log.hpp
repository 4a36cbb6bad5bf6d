// A store::Log on a simulated disk that models data loss in a crash.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "host.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::sim {

// The contents of the log file.
struct LogState {
  std::map<store::Revision, store::Record> records;  // retained, by revision
  store::Revision compacted = 0;
  store::Revision reserved_revision = 0;  // no volatile record above this was acknowledged
  bool clean = true;                      // closed cleanly: nothing volatile was lost

  void put(const store::Record& record);
  void compact(store::Revision revision);
  std::map<std::string, const store::Record*> newest(const store::Range& range,
                                                     store::Revision at) const;
};

// One write to it.
struct LogWrite {
  store::Records records;                    // null: none
  std::optional<store::Recovered> replaced;  // if set, `records` are the whole state
  store::Revision compact = 0;
  store::Revision reserved_revision = 0;
  std::optional<bool> clean;
};

// The file on the host's disk: it outlives the log. A crash keeps what was synced and of the rest a
// prefix.
struct LogFile {
  LogState stable;
  std::deque<LogWrite> cache;    // written, not synced
  std::optional<LogWrite> torn;  // an append that failed but may be there all the same
  // Called for records that survive a crash although they were never acknowledged.
  std::function<void(const store::Record&)> on_survived;

  void crash(World& world, Rng& rng, int host);
};
void apply(LogState& state, const LogWrite& write);

struct DiskLogOptions {
  bool durable = true;  // false: synced only by sync(), as Durability::relaxed
  // Called with the appended records. For logs that hold only committed records.
  std::function<void(const std::vector<store::Record>&)> appended;
};
std::unique_ptr<store::Log> make_disk_log(Disk& disk, LogFile& file, LivenessPtr liveness,
                                          DiskLogOptions options);

}  // namespace skiff::sim

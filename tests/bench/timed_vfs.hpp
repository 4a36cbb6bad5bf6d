// A thread-safe SQLite VFS that records the duration of each call.
#pragma once

#include <sqlite3.h>
#include <sys/types.h>

#include <atomic>
#include <string>
#include <vector>

#include "skiff/lib/base/clock.hpp"

namespace skiff::bench {

struct DiskCall {
  enum class Kind : std::uint8_t { write, sync, truncate } kind;
  bool log;  // the write-ahead log, not the database
  pid_t thread;
  int bytes;  // written
  TimePoint begin;
  TimePoint end;
};

// Registers itself with SQLite under `kName`; one at a time, and it must outlive what was opened by
// it. Records the first `limit` calls since forget().
class TimedVfs {
 public:
  static constexpr const char* kName = "timed";
  explicit TimedVfs(std::size_t limit);
  TimedVfs(const TimedVfs&) = delete;
  TimedVfs& operator=(const TimedVfs&) = delete;
  ~TimedVfs();

  void forget() { recorded_ = 0; }
  // Sorted by `end`. Calls in progress may be missing.
  std::vector<DiskCall> calls() const;

 private:
  struct File;
  static int open(sqlite3_vfs* vfs, const char* path, sqlite3_file* file, int flags, int* out);
  template <class Call>
  static int record(sqlite3_file* f, DiskCall::Kind kind, int bytes, Call call);

  std::vector<DiskCall> calls_;
  std::atomic<std::size_t> recorded_{0};
  sqlite3_vfs* real_;
  sqlite3_vfs vfs_;
};

}  // namespace skiff::bench

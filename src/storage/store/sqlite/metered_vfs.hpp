// A SQLite VFS that meters disk I/O, locks out other processes, and keeps the WAL index in memory
// shared by this process's connections.
#pragma once

#include <sqlite3.h>

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "skiff/lib/base/metrics.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::store {

// One database's I/O counters and fault injection settings. Thread-safe.
struct DiskState {
  std::atomic<std::uint64_t> bytes_written{0};
  std::atomic<std::uint64_t> syncs{0};
  std::atomic<std::uint64_t> unsynced_bytes{
      0};  // bytes written to the write-ahead log since its sync
  // The current transaction ends with a sync, so its WAL frames may be buffered until then.
  std::atomic<bool> buffer_until_sync{false};
  std::atomic<bool> sync_failed{
      false};  // a sync has failed: what it should have written may be lost
  // SQLite result codes that writes and syncs fail with; SQLITE_OK: they work.
  std::atomic<int> fail_writes{SQLITE_OK};
  std::atomic<int> fail_syncs{SQLITE_OK};
  std::atomic<int> fail_locks{SQLITE_OK};
  std::atomic<bool> stall_syncs{false};  // syncs wait until this is reset and notified
  std::function<Result<void>()> between_repair_steps;  // may be empty; an error ends the repair
  metrics::Counter* bytes_counter = nullptr;
  metrics::Counter* sync_counter = nullptr;
  std::string base_vfs;  // the VFS that does the work; "": SQLite's default
};

// The committed part of a write-ahead log.
struct WalEnd {
  std::uint32_t frames = 0;
  std::array<std::uint32_t, 2> checksum{};  // of the last frame
};

// What SQLite keeps in a -shm file for processes that share a database
// (https://www.sqlite.org/walformat.html): here the sharers are connections of one process.
class WalIndex {
 public:
  static constexpr int kLocks = SQLITE_SHM_NLOCK;
  struct HeldLocks {  // by one connection
    std::uint32_t shared = 0;
    std::uint32_t exclusive = 0;
  };
  WalIndex() = default;
  WalIndex(const WalIndex&) = delete;
  WalIndex& operator=(const WalIndex&) = delete;
  ~WalIndex();

  int map(int region, int size, bool extend, void volatile** out);
  int lock(HeldLocks& held, int from, int n, int flags);

 private:
  static constexpr std::size_t kRegions = 4096;  // each for 4096 pages of log
  std::array<std::atomic<char*>, kRegions> regions_{};
  std::array<std::atomic<int>, kLocks> locks_{};  // -1: exclusive; else how many share it
};

// Registers itself with SQLite under a name of its own; forwards reads and writes to the underlying
// VFS (https://www.sqlite.org/vfs.html). The first connection locks the database against all other
// processes for as long as it is open; more connections of this VFS may join it, each on a thread
// of its own. Must outlive them.
class MeteredVfs {
 public:
  explicit MeteredVfs(std::shared_ptr<DiskState> disk);
  MeteredVfs(const MeteredVfs&) = delete;
  MeteredVfs& operator=(const MeteredVfs&) = delete;
  ~MeteredVfs();

  DiskState& disk() noexcept { return *disk_; }
  const char* name() const noexcept { return name_.c_str(); }
  sqlite3_vfs* handle() noexcept { return &vfs_; }
  // Whether the file exists, according to the underlying VFS.
  bool exists(const std::string& path) const;
  WalEnd wal_end();  // only on the thread that writes
  // SQLite fails a checkpoint during that of another connection, instead of waiting.
  ThreadMutex& checkpoint_mutex() noexcept { return checkpoint_mutex_; }

 private:
  static sqlite3_vfs* underlying(sqlite3_vfs* vfs);
  static int open(sqlite3_vfs* vfs, const char* path, sqlite3_file* file, int flags,
                  int* out_flags);

  std::shared_ptr<DiskState> disk_;
  WalIndex index_;
  ThreadMutex checkpoint_mutex_;
  bool has_owner_ = false;  // a main database is open
  std::string name_;
  sqlite3_vfs* real_;
  sqlite3_vfs vfs_;
};

}  // namespace skiff::store

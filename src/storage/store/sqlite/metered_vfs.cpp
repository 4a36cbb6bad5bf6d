#include "sqlite/metered_vfs.hpp"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <new>
#include <utility>

#include "skiff/lib/base/result.hpp"

namespace skiff::store {

WalIndex::~WalIndex() {
  for (auto& region : regions_) delete[] region.load();
}

int WalIndex::map(int region, int size, bool extend, void volatile** out) {
  *out = nullptr;
  if (static_cast<std::size_t>(region) >= kRegions) return SQLITE_FULL;
  auto& slot = regions_[static_cast<std::size_t>(region)];
  char* bytes = slot.load();
  if (bytes == nullptr && extend) {
    auto* fresh = new (std::nothrow) char[static_cast<std::size_t>(size)]();
    if (fresh == nullptr) return SQLITE_NOMEM;
    if (slot.compare_exchange_strong(bytes, fresh)) {
      bytes = fresh;
    } else {
      delete[] fresh;  // the other connection was faster
    }
  }
  *out = bytes;
  return SQLITE_OK;
}

int WalIndex::lock(HeldLocks& held, int from, int n, int flags) {
  const std::uint32_t mask = ((1U << n) - 1U) << from;
  if ((flags & SQLITE_SHM_UNLOCK) != 0) {
    for (int i = from; i < from + n; ++i) {
      auto& slot = locks_[static_cast<std::size_t>(i)];
      if ((held.exclusive & (1U << i)) != 0) slot.store(0);
      if ((held.shared & (1U << i)) != 0) slot.fetch_sub(1);
    }
    held.exclusive &= ~mask;
    held.shared &= ~mask;
    return SQLITE_OK;
  }
  if ((flags & SQLITE_SHM_SHARED) != 0) {
    if ((held.shared & mask) != 0) return SQLITE_OK;
    auto& slot = locks_[static_cast<std::size_t>(from)];
    int sharers = slot.load();
    do {
      if (sharers < 0) return SQLITE_BUSY;
    } while (!slot.compare_exchange_weak(sharers, sharers + 1));
    held.shared |= mask;
    return SQLITE_OK;
  }
  for (int i = from; i < from + n; ++i) {
    int free = 0;
    if (locks_[static_cast<std::size_t>(i)].compare_exchange_strong(free, -1)) continue;
    while (--i >= from) locks_[static_cast<std::size_t>(i)].store(0);
    return SQLITE_BUSY;
  }
  held.exclusive |= mask;
  return SQLITE_OK;
}

namespace {

constexpr int kWalHeader = 32;
constexpr int kFrameHeader = 24;
constexpr int kFramePage = 4096;
constexpr int kWalBufferBytes = 16 * (kFrameHeader + kFramePage);

// SQLite allocates it; the underlying VFS's file follows it in memory.
struct MeteredFile {
  sqlite3_file base;
  DiskState* disk;
  WalIndex* index;
  WalIndex::HeldLocks held;
  bool* owned;  // set: this connection holds the database's lock
  bool is_wal;
  bool locked;
  int buffered_bytes;           // not yet written to the WAL
  sqlite3_int64 buffer_offset;  // where they belong in the file
  char* buffer;                 // kWalBufferBytes long; allocated on first use
  sqlite3_int64 size;           // of a write-ahead log
  sqlite3_file* real() { return reinterpret_cast<sqlite3_file*>(this + 1); }
};

MeteredFile* metered(sqlite3_file* file) { return reinterpret_cast<MeteredFile*>(file); }
sqlite3_file* real(sqlite3_file* file) { return metered(file)->real(); }
const sqlite3_io_methods& io(sqlite3_file* file) { return *real(file)->pMethods; }

// An fsync that extends a file costs about five times as much, because the file system must record
// the new length. A growing WAL is therefore padded with zeros, by a quarter of its size, for the
// next appends. SQLite ignores the zeros, since a frame without the WAL's salt is invalid
// (https://www.sqlite.org/walformat.html).
void preallocate(sqlite3_file* f, sqlite3_int64 end) {
  constexpr int kMax = 256 << 10;
  static char kZeros[kMax];  // non-const, so that it is placed in .bss
  MeteredFile* file = metered(f);
  if (end <= file->size) return;
  file->size = end;
  const auto padding = static_cast<int>(std::clamp<sqlite3_int64>(end / 4, 4096, kMax));
  if (io(f).xWrite(real(f), kZeros, padding, end) != SQLITE_OK)
    return;  // preallocation is optional
  file->size = end + padding;
  file->disk->bytes_written += static_cast<std::uint64_t>(padding);
  if (file->disk->bytes_counter != nullptr) file->disk->bytes_counter->add(padding);
}

// Only the header of such a frame has the size of the database, in its second word.
bool is_commit_frame(const void* header) {
  std::uint32_t pages = 0;
  std::memcpy(&pages, static_cast<const char*>(header) + sizeof pages, sizeof pages);
  return pages != 0;
}

// Coalesces WAL writes: SQLite writes each frame in two pieces. A frame is never visible before it
// is written, because the transaction is synced first or, without sync, each complete frame is
// written immediately. The same applies to the sector padding that follows a sync.
int flush_wal_buffer(sqlite3_file* f) {
  MeteredFile* file = metered(f);
  if (file->buffered_bytes == 0) return SQLITE_OK;
  const int n = std::exchange(file->buffered_bytes, 0);
  const int code = io(f).xWrite(real(f), file->buffer, n, file->buffer_offset);
  if (code == SQLITE_OK) preallocate(f, file->buffer_offset + n);
  return code;
}
int write_wal(sqlite3_file* f, const void* from, int n, sqlite3_int64 offset) {
  MeteredFile* file = metered(f);
  const bool contiguous = offset == file->buffer_offset + file->buffered_bytes;
  if (!contiguous || file->buffered_bytes + n > kWalBufferBytes) {
    if (const int code = flush_wal_buffer(f); code != SQLITE_OK) return code;
  }
  if (file->buffer == nullptr) file->buffer = new (std::nothrow) char[kWalBufferBytes];
  if (file->buffer == nullptr) return SQLITE_NOMEM;
  SKIFF_ASSERT(n <= kWalBufferBytes, "a WAL frame exceeds the write buffer");
  if (file->buffered_bytes == 0) file->buffer_offset = offset;
  std::memcpy(file->buffer + file->buffered_bytes, from, static_cast<std::size_t>(n));
  file->buffered_bytes += n;
  const bool begins_frame = (offset - kWalHeader) % (kFrameHeader + kFramePage) == 0;
  // No page follows if SQLite rewrites the headers of a transaction, which ends with its commit.
  const bool awaits_page = n == kFrameHeader && begins_frame && !is_commit_frame(from);
  if (awaits_page || file->disk->buffer_until_sync) return SQLITE_OK;
  return flush_wal_buffer(f);
}

int on_close(sqlite3_file* f) {
  flush_wal_buffer(f);  // uncommitted data, so a failure is harmless
  delete[] metered(f)->buffer;
  if (bool* owned = metered(f)->owned; owned != nullptr) *owned = false;
  return io(f).xClose(real(f));
}
int on_read(sqlite3_file* f, void* to, int n, sqlite3_int64 offset) {
  if (const int code = flush_wal_buffer(f); code != SQLITE_OK) return code;
  return io(f).xRead(real(f), to, n, offset);
}
int on_write(sqlite3_file* f, const void* from, int n, sqlite3_int64 offset) {
  DiskState& disk = *metered(f)->disk;
  if (const int code = disk.fail_writes; code != SQLITE_OK) return code;
  disk.bytes_written += static_cast<std::uint64_t>(n);
  if (metered(f)->is_wal) disk.unsynced_bytes += static_cast<std::uint64_t>(n);
  if (disk.bytes_counter != nullptr) disk.bytes_counter->add(n);
  if (!metered(f)->is_wal) return io(f).xWrite(real(f), from, n, offset);
  return write_wal(f, from, n, offset);
}
int on_truncate(sqlite3_file* f, sqlite3_int64 size) {
  if (const int code = flush_wal_buffer(f); code != SQLITE_OK) return code;
  metered(f)->size = size;
  return io(f).xTruncate(real(f), size);
}
int on_sync(sqlite3_file* f, int flags) {
  DiskState& disk = *metered(f)->disk;
  disk.stall_syncs.wait(true);
  if (const int code = disk.fail_syncs; code != SQLITE_OK) {
    disk.sync_failed = true;
    return code;
  }
  ++disk.syncs;
  if (disk.sync_counter != nullptr) disk.sync_counter->add();
  const std::uint64_t before = metered(f)->is_wal ? disk.unsynced_bytes.load() : 0;
  if (const int code = flush_wal_buffer(f); code != SQLITE_OK) return code;
  const int code = io(f).xSync(real(f), flags);
  if (code != SQLITE_OK) disk.sync_failed = true;
  if (code == SQLITE_OK && before != 0)
    disk.unsynced_bytes -= std::min(before, disk.unsynced_bytes.load());
  if (metered(f)->buffer != nullptr) disk.buffer_until_sync = false;
  return code;
}
int on_size(sqlite3_file* f, sqlite3_int64* size) {
  if (const int code = flush_wal_buffer(f); code != SQLITE_OK) return code;
  return io(f).xFileSize(real(f), size);
}

// The first connection holds an exclusive lock until it closes, which keeps other processes out.
// Later connections must never act as the last one.
int on_lock(sqlite3_file* f, int level) {
  MeteredFile* file = metered(f);
  if (file->owned == nullptr) return level > SQLITE_LOCK_SHARED ? SQLITE_BUSY : SQLITE_OK;
  if (file->locked) return SQLITE_OK;
  if (const int code = file->disk->fail_locks; code != SQLITE_OK) return code;
  for (const int step : {SQLITE_LOCK_SHARED, SQLITE_LOCK_RESERVED, SQLITE_LOCK_EXCLUSIVE}) {
    const int code = io(f).xLock(real(f), step);
    if (code == SQLITE_OK) continue;
    io(f).xUnlock(real(f), SQLITE_LOCK_NONE);
    return code;
  }
  file->locked = true;
  return SQLITE_OK;
}
int on_unlock(sqlite3_file*, int) { return SQLITE_OK; }
int on_check_lock(sqlite3_file*, int* out) {
  *out = 0;
  return SQLITE_OK;
}
int on_control(sqlite3_file* f, int op, void* arg) { return io(f).xFileControl(real(f), op, arg); }
int on_sector_size(sqlite3_file* f) { return io(f).xSectorSize(real(f)); }
int on_characteristics(sqlite3_file* f) { return io(f).xDeviceCharacteristics(real(f)); }
int on_map(sqlite3_file* f, int region, int size, int extend, void volatile** out) {
  return metered(f)->index->map(region, size, extend != 0, out);
}
int on_index_lock(sqlite3_file* f, int from, int n, int flags) {
  return metered(f)->index->lock(metered(f)->held, from, n, flags);
}
void on_barrier(sqlite3_file*) { std::atomic_thread_fence(std::memory_order_seq_cst); }
int on_unmap(sqlite3_file*, int) { return SQLITE_OK; }

constexpr sqlite3_io_methods kMethods = {
    .iVersion = 2,
    .xClose = on_close,
    .xRead = on_read,
    .xWrite = on_write,
    .xTruncate = on_truncate,
    .xSync = on_sync,
    .xFileSize = on_size,
    .xLock = on_lock,
    .xUnlock = on_unlock,
    .xCheckReservedLock = on_check_lock,
    .xFileControl = on_control,
    .xSectorSize = on_sector_size,
    .xDeviceCharacteristics = on_characteristics,
    .xShmMap = on_map,
    .xShmLock = on_index_lock,
    .xShmBarrier = on_barrier,
    .xShmUnmap = on_unmap,
};

}  // namespace

MeteredVfs::MeteredVfs(std::shared_ptr<DiskState> disk)
    : disk_(std::move(disk)),
      name_(fmt::format("skiff-{}", reinterpret_cast<std::uintptr_t>(this))),
      real_(sqlite3_vfs_find(disk_->base_vfs.empty() ? nullptr : disk_->base_vfs.c_str())) {
  SKIFF_ASSERT(real_ != nullptr, "SQLite has no such VFS");
  vfs_ = *real_;
  vfs_.pNext = nullptr;
  vfs_.zName = name_.c_str();
  vfs_.szOsFile = static_cast<int>(sizeof(MeteredFile)) + real_->szOsFile;
  vfs_.pAppData = this;
  // These methods use their VFS argument, so they must be given the underlying one.
  vfs_.xOpen = open;
  vfs_.xDelete = [](sqlite3_vfs* v, const char* path, int sync) {
    return underlying(v)->xDelete(underlying(v), path, sync);
  };
  vfs_.xAccess = [](sqlite3_vfs* v, const char* path, int flags, int* out) {
    return underlying(v)->xAccess(underlying(v), path, flags, out);
  };
  vfs_.xFullPathname = [](sqlite3_vfs* v, const char* path, int size, char* out) {
    return underlying(v)->xFullPathname(underlying(v), path, size, out);
  };
  SKIFF_ASSERT(sqlite3_vfs_register(&vfs_, 0) == SQLITE_OK, "SQLite refused the VFS");
}

MeteredVfs::~MeteredVfs() { sqlite3_vfs_unregister(&vfs_); }

sqlite3_vfs* MeteredVfs::underlying(sqlite3_vfs* vfs) {
  return static_cast<MeteredVfs*>(vfs->pAppData)->real_;
}

bool MeteredVfs::exists(const std::string& path) const {
  int found = 0;
  const int code = real_->xAccess(real_, path.c_str(), SQLITE_ACCESS_EXISTS, &found);
  return code == SQLITE_OK && found != 0;
}

// The fields mxFrame and aFrameCksum of the index's header.
WalEnd MeteredVfs::wal_end() {
  WalEnd end;
  void volatile* region = nullptr;
  if (index_.map(0, 0, false, &region) != SQLITE_OK || region == nullptr) return end;
  const auto* header = static_cast<const char*>(const_cast<void*>(region));
  std::memcpy(&end.frames, header + 16, sizeof end.frames);
  std::memcpy(end.checksum.data(), header + 24, sizeof end.checksum);
  return end;
}

int MeteredVfs::open(sqlite3_vfs* vfs, const char* path, sqlite3_file* file, int flags,
                     int* out_flags) {
  auto* self = static_cast<MeteredVfs*>(vfs->pAppData);
  MeteredFile* f = new (file) MeteredFile{};
  f->disk = self->disk_.get();
  f->index = &self->index_;
  f->is_wal = (flags & SQLITE_OPEN_WAL) != 0;
  const bool is_main = (flags & SQLITE_OPEN_MAIN_DB) != 0;
  const int code = self->real_->xOpen(self->real_, path, f->real(), flags, out_flags);
  if (f->real()->pMethods == nullptr) return code;
  // With methods set SQLite closes the file, also after a failure.
  f->base.pMethods = &kMethods;
  if (f->is_wal) f->real()->pMethods->xFileSize(f->real(), &f->size);
  if (is_main && !self->has_owner_) {
    self->has_owner_ = true;
    f->owned = &self->has_owner_;
  }
  return code;
}

}  // namespace skiff::store

#include "pager.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/statvfs.h>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::store {
namespace {

constexpr const char* kPageFileName = "the page file";
constexpr std::size_t kBatchBytes = 2U << 20U;  // the log's fsync may have to wait for as much
constexpr std::size_t kThreads = 2;             // reads do not wait for a write

// Values share no block, so that a failed write cannot damage an earlier one.
std::uint64_t round_to_blocks(std::uint64_t bytes) { return (bytes + 4095) / 4096 * 4096; }

// Authenticated with the value, so that no other version can be taken for it.
std::string version_name(const Item& item) { return fmt::format("{}@{}", item.key, item.modified); }

bool accepts_summary(Detail detail) {
  return detail == Detail::summary || detail == Detail::summary_or_deferred;
}

}  // namespace

Pager::Pager(PagingOptions options, const History* history, metrics::Registry& metrics)
    : options_(std::move(options)),
      history_(history),
      gauge_(metrics.gauge("skiff_store_paged_out_bytes",
                           "Size of the unused values that are not in memory, in bytes.")) {}

bool Pager::is_pageable(const Item& item) const {
  const std::string& prefix = options_.small_values_prefix;
  return item.value.size() >= kMinPagedBytes ||
         (!prefix.empty() && !item.value.empty() && item.key.starts_with(prefix));
}

bool Pager::has_readers(const Entry& entry) const {
  const std::shared_ptr<Item>& item = entry.item;
  if (item.use_count() > 3) return true;
  const std::size_t change = history_->find(item->key, item->modified);
  const bool in_history = change < history_->size() && (*history_)[change].item == item;
  return item.use_count() > (in_history ? 3 : 2);  // the index and the pager have one each
}

bool Pager::can_release(const Entry& entry) const {
  return entry.extent.size != 0 && !entry.item->value.empty() && !has_readers(entry);
}

Pager::Entry* Pager::find(const Item& item) {
  if (!item.pageable) return nullptr;
  const auto it = entries_.find(item.key);
  return it != entries_.end() && it->second.item.get() == &item ? &it->second : nullptr;
}

void Pager::replace(const Item* previous, const Record& record) {
  unsigned wait = 1;
  if (const Entry* entry = previous != nullptr ? find(*previous) : nullptr) {
    use_entry(*previous);
    wait = entry->wait;
    if (entry->extent.size != 0) has_new_gaps_ = true;
    entries_.erase(previous->key);
  }
  const ItemPtr& current = record.item;
  if (record.erase || !is_pageable(*current)) return;
  Entry& entry = entries_[current->key];
  entry = {std::const_pointer_cast<Item>(current), current->value.size(), {}, 0, wait, nullptr};
  entry.item->pageable = true;
  if (entry.size < kMinPagedBytes || !options_.summarize) return;
  if (auto summary = options_.summarize(*current)) {
    entry.summary = std::make_shared<Item>(Item{.key = current->key,
                                                .value = std::move(*summary),
                                                .created = current->created,
                                                .modified = current->modified,
                                                .attributes = current->attributes,
                                                .is_summary = true});
  }
}

// Freeing the values after the replay would not return their memory, which is interleaved with that
// of the keys.
void Pager::loaded(const Item& item) {
  const Entry* entry = find(item);
  if (entry == nullptr || !options_.encryptor || retry_in_ > 0 || writing_) return;
  loaded_ += entry->size;
  if (loaded_ <= options_.max_unused_bytes) return;
  loaded_writes_.push_back({entry->item, {}});
  loaded_writes_bytes_ += entry->size;
  if (loaded_writes_bytes_ < std::min(kBatchBytes, options_.max_unused_bytes)) return;
  std::vector<Write> writes = std::exchange(loaded_writes_, {});
  loaded_writes_bytes_ = 0;
  if (!threads_) threads_.emplace(kThreads);
  Gaps none;
  if (!finish_write(write(writes, none), writes)) return;
  for (Write& written : writes) {
    Entry* stored = find(*written.item);
    written.item.reset();
    if (stored != nullptr && can_release(*stored)) release(*stored);
  }
}

void Pager::clear() {
  entries_.clear();
  loaded_writes_.clear();
  loaded_writes_bytes_ = 0;
  has_new_gaps_ = threads_.has_value();
  small_paged_out_ = 0;
  if (std::exchange(paged_out_, 0) != 0) report_paged_out();
}

// A list without a limit, a repair or a start with a full disk needs the memory again, so other
// objects must not take it. Small values may count on half of what writes leave free.
void Pager::report_paged_out() {
  gauge_.set(static_cast<double>(paged_out_));
  MemoryMonitor::set_reserved(paged_out_ -
                              std::min(small_paged_out_, memory_share(Use::paged_out_jobs)));
}

ItemPtr Pager::use(const ItemPtr& item, Detail detail) {
  const Entry* entry = accepts_summary(detail) ? find(*item) : nullptr;
  if (entry != nullptr && entry->summary) return entry->summary;
  if (detail == Detail::whole || detail == Detail::summary) use(*item);
  return item;
}

void Pager::use_entry(const Item& item) {
  Entry* entry = find(item);
  if (entry == nullptr) return;
  entry->unused_for = 0;
  if (item.value.empty()) restore(*entry, read(item, entry->extent));
}

Result<std::string> Pager::read(const Item& item, Extent extent) const {
  SKIFF_TRY(const std::string encrypted,
            files::read_at(file_.get(), extent.offset, extent.size, kPageFileName));
  return options_.encryptor->decrypt(version_name(item), encrypted);
}

void Pager::restore(Entry& entry, Result<std::string> value) {
  constexpr unsigned kMaxWait = 10min / kPageOutPeriod;
  if (!value) {
    // Admission and authorization would take an error for the absence of the object.
    log::error("store", "failed to read a paged-out value; a restart reads it from the datastore",
               {{"directory", options_.directory}, {"error", value.error()}});
    abort_with_cause("failed to read the page file; check the disk");
  }
  entry.item->value = std::move(*value);
  entry.unused_for = 0;
  entry.wait = std::min(2 * entry.wait, kMaxWait);
  restored_ += entry.size;
  paged_out_ -= entry.size;
  if (entry.size < kMinPagedBytes) small_paged_out_ -= entry.size;
  report_paged_out();
}

Task<void> Pager::page_in(Range range, std::size_t limit, Detail detail) {
  std::vector<ItemPtr> items;  // also those in memory, so that they stay there
  std::size_t left = limit == 0 ? SIZE_MAX : limit;
  for (auto it = entries_.lower_bound(range.begin);
       paged_out_ != 0 && left > 0 && it != entries_.end() && range.contains(it->first);
       --left, ++it) {
    if (!accepts_summary(detail) || !it->second.summary) items.push_back(it->second.item);
  }
  if (!items.empty()) co_await read_back(items);
}

Task<void> Pager::read_back(std::span<const ItemPtr> items) {
  if (restored_ > options_.max_unused_bytes) {
    restored_ = 0;
    for (auto& [key, entry] : entries_) {
      if (can_release(entry)) release(entry);
    }
  }
  while (!items.empty()) {
    std::vector<std::pair<const Item*, Extent>> batch;
    for (std::size_t bytes = 0; !items.empty() && bytes < kBatchBytes; items = items.subspan(1)) {
      const Entry* entry = items.front()->is_paged_out() ? find(*items.front()) : nullptr;
      if (entry == nullptr) continue;
      batch.emplace_back(entry->item.get(), entry->extent);
      bytes += entry->size;
    }
    if (batch.empty()) break;
    std::vector<Result<std::string>> values;
    co_await threads_->run([&] {
      for (const auto& [item, extent] : batch) values.push_back(read(*item, extent));
    });
    for (std::size_t i = 0; i < batch.size(); ++i) {
      // If it was superseded meanwhile, its extent may have been reused.
      Entry* entry = find(*batch[i].first);
      if (entry != nullptr && entry->item->value.empty()) restore(*entry, std::move(values[i]));
    }
  }
}

Task<Result<void>> Pager::recover_all(OtherCopy other) {
  std::vector<std::pair<ItemPtr, Extent>> missing;
  for (const auto& [key, entry] : entries_) {
    if (entry.item->value.empty()) missing.emplace_back(entry.item, entry.extent);
  }
  for (const auto& place : missing) {
    const ItemPtr& item = place.first;
    Result<std::string> value = co_await threads_->run([&] { return read(*item, place.second); });
    const bool readable = value.has_value();
    if (!readable) value = co_await other(item);
    Entry* entry = find(*item);
    if (entry == nullptr || !item->value.empty()) continue;  // superseded or read meanwhile
    if (!value) co_return annotate(value.error(), "no intact copy of " + item->key + " is left");
    if (!readable) entry->extent = {};
    restore(*entry, std::move(value));
  }
  co_return Result<void>();
}

Task<void> Pager::page_out() {
  if (!options_.encryptor) co_return;
  loaded_writes_ = {};
  if (retry_in_ > 0) --retry_in_;
  std::vector<Write> writes;
  std::size_t bytes = 0;
  for (auto& [key, entry] : entries_) {
    if (entry.item->value.empty()) continue;
    entry.unused_for = has_readers(entry) ? 0 : entry.unused_for + 1;
    if (entry.unused_for <= entry.wait || entry.extent.size != 0 || retry_in_ > 0) continue;
    writes.push_back({entry.item, {}});
    bytes += entry.size;
  }
  constexpr std::size_t kMinFirstBytes = 512U << 10U;  // the threads take memory too
  if (!threads_ && bytes < kMinFirstBytes) co_return;
  if (bytes < kMinPagedBytes) writes.clear();  // small values wait for others, to share a sync
  if (!writes.empty() || has_new_gaps_) co_await write_all(std::move(writes));
  for (auto it = entries_.begin(); it != entries_.end();) {
    Entry& entry = (it++)->second;
    if (entry.unused_for <= entry.wait || !can_release(entry)) continue;
    release(entry);
    const std::string key = entry.item->key;
    co_await yield();
    it = entries_.upper_bound(key);
  }
}

void Pager::release(Entry& entry) {
  // Unlike use_count(), dropping a reference synchronizes with the threads that dropped theirs.
  ItemPtr(entry.item).reset();
  std::string value;
  value.swap(entry.item->value);
  // malloc would keep the pages until the whole heap is trimmed.
  const auto page = static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  void* begin = value.data();
  std::size_t size = value.size();
  if (std::align(page, page, begin, size)) ::madvise(begin, size / page * page, MADV_DONTNEED);
  paged_out_ += entry.size;
  if (entry.size < kMinPagedBytes) small_paged_out_ += entry.size;
  report_paged_out();
}

// Also sets `end_`.
Pager::Gaps Pager::find_gaps() {
  std::vector<Extent> used;
  for (const auto& [key, entry] : entries_) {
    if (entry.extent.size != 0) used.push_back(entry.extent);
  }
  std::ranges::sort(used, {}, &Extent::offset);
  Gaps gaps;
  end_ = 0;
  for (const Extent& extent : used) {
    if (extent.offset > end_) gaps.emplace(extent.offset - end_, end_);
    end_ = extent.offset + round_to_blocks(extent.size);
  }
  has_new_gaps_ = false;
  return gaps;
}

Task<void> Pager::write_all(std::vector<Write> writes) {
  if (!threads_) threads_.emplace(kThreads);
  writing_ = true;
  const ScopeExit written_all([this] { writing_ = false; });
  Gaps gaps = find_gaps();
  std::span<Write> rest = writes;
  do {
    std::size_t count = 0;
    for (std::size_t bytes = 0; count < rest.size() && bytes < kBatchBytes; ++count)
      bytes += rest[count].item->value.size();
    const Result<void> done =
        co_await threads_->run([&] { return write(rest.first(count), gaps); });
    if (!finish_write(done, rest.first(count))) co_return;
    for (Write& written : rest.first(count)) written.item.reset();
    rest = rest.subspan(count);
  } while (!rest.empty());
}

// Records the outcome of write(), and returns true if that succeeded.
bool Pager::finish_write(const Result<void>& done, std::span<const Write> writes) {
  if (!done) {
    log::warn("store", "failed to page out unused values; they stay in memory",
              {{"directory", options_.directory}, {"error", done.error()}});
    retry_in_ = std::chrono::hours(1) / kPageOutPeriod;
    return false;
  }
  for (const Write& written : writes) {
    if (Entry* entry = find(*written.item)) entry->extent = written.extent;
  }
  return true;
}

Result<void> Pager::write(std::span<Write> writes, Gaps& gaps) {
  if (!file_) file_.reset(::open(options_.directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600));
  const int fd = file_.get();
  struct statvfs disk {};
  if (!file_ || ::ftruncate(fd, static_cast<off_t>(end_)) != 0 || ::fstatvfs(fd, &disk) != 0)
    return errno_error(errno, "failed to prepare the page file");
  if (writes.empty()) return {};
  if (std::uint64_t{disk.f_bavail} * disk.f_frsize < options_.min_free_bytes)
    return unavailable(fmt::format("less than {} MiB are free", options_.min_free_bytes >> 20U));
  for (auto& [item, extent] : writes) {
    const std::string encrypted = options_.encryptor->encrypt(version_name(*item), item->value);
    const std::uint64_t needed = round_to_blocks(encrypted.size());
    extent = {end_, encrypted.size()};
    if (const auto gap = gaps.lower_bound(needed); gap != gaps.end()) {
      extent.offset = gap->second;
      gaps.emplace(gap->first - needed, gap->second + needed);
      gaps.erase(gap);
    } else {
      end_ += needed;
    }
    if (::lseek(fd, static_cast<off_t>(extent.offset), SEEK_SET) < 0)
      return errno_error(errno, "failed to seek in the page file");
    SKIFF_CHECK(files::write_all(fd, encrypted, kPageFileName));
  }
  // A write error must be known while the values are still in memory.
  if (::fdatasync(fd) != 0) return errno_error(errno, "failed to write the page file");
  return {};
}

}  // namespace skiff::store

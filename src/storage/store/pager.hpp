// Moves values that nobody uses from memory to a temporary file, and back. The log remains the
// only durable copy. See docs/internals/store.md.
#pragma once

#include <map>
#include <span>

#include "history.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::store {

// An Item that is paged out has an empty `value`. That happens only while the store has all
// references to it, and the store calls use() before it hands one out. So for everyone else, Items
// are complete and immutable, unless they ask for a deferred Detail.
class Pager {
 public:
  Pager(PagingOptions options, const History* history, metrics::Registry& metrics);
  ~Pager() { clear(); }

  // Call when `record` enters the index. The version that it replaces, if any, stays in memory.
  void replace(const Item* previous, const Record& record);
  // Call after replace() while a whole state is loaded. May block.
  void loaded(const Item& item);
  // Call when the index and the history are discarded.
  void clear();
  // Makes `item` complete. Blocks if it is paged out.
  void use(const Item& item) {
    if (item.pageable) use_entry(item);
  }
  // The same for one of many items in a step, which should end once `read` is exceeded.
  void use(const Item& item, Budget& read) {
    const bool was_paged_out = item.is_paged_out();
    use(item);
    if (was_paged_out) read.spend(item.value.size());
  }
  static constexpr std::size_t kMaxBytesReadPerStep = 2U << 20U;
  // Returns the summary of `item` if that suffices, and otherwise `item`, after use() if needed.
  ItemPtr use(const ItemPtr& item, Detail detail);
  std::size_t paged_out_bytes() const noexcept { return paged_out_; }

  // See Store.
  Task<void> page_in(Range range, std::size_t limit, Detail detail);
  Task<void> read_back(std::span<const ItemPtr> items);
  Task<void> page_out();
  // Brings back all values. Unlike page_in(), it asks `other` for those that it cannot read, and
  // fails instead of aborting.
  using OtherCopy = std::function<Task<Result<std::string>>(ItemPtr)>;
  Task<Result<void>> recover_all(OtherCopy other);

 private:
  struct Extent {
    std::uint64_t offset = 0;
    std::size_t size = 0;  // 0: not written
  };
  struct Entry {
    std::shared_ptr<Item> item;
    std::size_t size = 0;  // of the value
    Extent extent;
    // In calls of page_out(). The wait grows for a key that keeps being read or rewritten.
    unsigned unused_for = 0;
    unsigned wait = 1;
    ItemPtr summary;  // may be null
  };
  struct Write {
    ItemPtr item;
    Extent extent;
  };
  using Gaps = std::multimap<std::uint64_t, std::uint64_t>;  // offsets by size

  bool is_pageable(const Item& item) const;
  bool has_readers(const Entry& entry) const;
  bool can_release(const Entry& entry) const;
  Entry* find(const Item& item);
  void use_entry(const Item& item);
  void restore(Entry& entry, Result<std::string> value);
  void release(Entry& entry);
  void report_paged_out();
  Gaps find_gaps();
  Task<void> write_all(std::vector<Write> writes);
  bool finish_write(const Result<void>& done, std::span<const Write> writes);

  // These two block, and may run on `threads_`.
  Result<std::string> read(const Item& item, Extent extent) const;
  Result<void> write(std::span<Write> writes, Gaps& gaps);

  PagingOptions options_;
  const History* history_;
  metrics::Gauge& gauge_;
  std::map<std::string_view, Entry> entries_;  // current versions; the keys point into them
  std::size_t paged_out_ = 0;                  // bytes
  std::size_t small_paged_out_ = 0;            // of those, in values below kMinPagedBytes
  std::size_t restored_ = 0;                   // bytes, since unused values were last released
  std::size_t loaded_ = 0;                     // bytes of pageable values that the log replayed
  std::vector<Write> loaded_writes_;           // the next batch of loaded()
  std::size_t loaded_writes_bytes_ = 0;
  bool has_new_gaps_ = false;
  bool writing_ = false;   // write_all() owns the file
  unsigned retry_in_ = 0;  // calls of page_out()
  UniqueFd file_;
  std::uint64_t end_ = 0;                // of the last extent; only the writer uses it
  std::optional<BlockingPool> threads_;  // started by the first write
};

}  // namespace skiff::store

// Moves large values that nobody uses from memory to a temporary file, and back. The log remains
// the only durable copy. See docs/internals/store.md.
#pragma once

#include <map>
#include <span>

#include "history.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::store {

// An Item that is paged out has an empty `value`. That happens only while the store has all
// references to it, and the store calls use() before it hands one out. So for everyone else, Items
// are complete and immutable.
class Pager {
 public:
  Pager(PagingOptions options, metrics::Registry& metrics);
  ~Pager() { clear(); }

  // Call when `record` enters the index. The version that it replaces, if any, stays in memory.
  void replace(const Item* previous, const Record& record);
  // Call when the index and the history are discarded.
  void clear();
  // Makes `item` complete. Blocks if it is paged out.
  void use(const Item& item) {
    if (may_have_entry(item)) use_entry(item);
  }
  // Returns the summary of `item` if that suffices, and otherwise `item` after use().
  ItemPtr use(const ItemPtr& item, Detail detail);

  // See Store.
  Task<void> page_in(Range range, std::size_t limit, Detail detail);
  Task<void> page_out(const History* history);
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

  static bool may_have_entry(const Item& item) {
    return item.value.empty() || item.value.size() >= kMinPagedBytes;
  }
  Entry* find(const Item& item);
  void use_entry(const Item& item);
  void restore(Entry& entry, Result<std::string> value);
  void release(Entry& entry);
  void set_paged_out(std::size_t bytes);
  Gaps find_gaps();
  Task<void> write_all(std::vector<Write> writes);

  // These two block, and may run on `threads_`.
  Result<std::string> read(const Item& item, Extent extent) const;
  Result<void> write(std::span<Write> writes, Gaps& gaps);

  PagingOptions options_;
  metrics::Gauge& gauge_;
  std::map<std::string_view, Entry> entries_;  // current versions; the keys point into them
  std::size_t paged_out_ = 0;                  // bytes
  bool has_new_gaps_ = false;
  unsigned retry_in_ = 0;  // calls of page_out()
  UniqueFd file_;
  std::uint64_t end_ = 0;                // of the last extent; only page_out() uses it
  std::optional<BlockingPool> threads_;  // started by the first write
};

}  // namespace skiff::store

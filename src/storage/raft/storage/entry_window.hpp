// The in-memory tail of the Raft log: entries not yet applied, and those that followers may still
// need.
#pragma once

#include <deque>
#include <span>

#include "skiff/storage/raft/raft.hpp"

namespace skiff::raft {

// Asserts that indexes are contiguous and terms never decrease, since a misplaced entry would make
// the log diverge.
class EntryWindow {
 public:
  // Replaces all entries; `first` is the index of the first entry, or of the next one when there
  // are none.
  void reset(Index first, std::span<const Entry> entries = {});

  bool empty() const { return entries_.empty(); }
  Index first() const { return first_; }
  Index last() const { return first_ + entries_.size() - 1; }  // first() - 1 when empty
  bool has(Index index) const { return index >= first_ && index <= last(); }
  std::size_t bytes() const { return bytes_; }  // of memory, roughly

  const Entry& at(Index index) const { return stored(index).entry; }
  Term term_of(Index index) const { return has(index) ? stored(index).entry.term : 0; }

  void add(Index index, Entry entry);  // `index` must be last() + 1
  void truncate(Index from);           // removes `from` and all later entries
  void discard_before(Index first);    // removes all earlier entries

  // Caches the local store's records for an entry, to avoid decoding on apply. Null for other
  // servers' entries, or once taken.
  void cache_records(Index index, store::Records records);
  store::Records take_records(Index index);

  // How many entries up to `index` to keep, and how much memory they take.
  struct Retained {
    unsigned entries = 0;
    std::size_t bytes = 0;
  };
  // Always retains the last `minimum` bytes, and up to `limit` while a follower needs them. Every
  // server has the entries before `min_match`.
  Retained retained(Index index, Index min_match, std::size_t minimum, std::size_t limit) const;

 private:
  struct Stored {
    Entry entry;
    store::Records records;
  };
  static std::size_t cost(const Entry& entry) { return entry.data->size() + 160; }
  const Stored& stored(Index index) const;

  Index first_ = 1;
  std::deque<Stored> entries_;
  std::size_t bytes_ = 0;
};

}  // namespace skiff::raft

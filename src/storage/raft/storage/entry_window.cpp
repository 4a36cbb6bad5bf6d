#include "storage/entry_window.hpp"

namespace skiff::raft {

const EntryWindow::Stored& EntryWindow::stored(Index index) const {
  SKIFF_ASSERT(has(index), "an entry of the Raft log is not in memory");
  return entries_[index - first_];
}

void EntryWindow::reset(Index first, std::span<const Entry> entries) {
  SKIFF_ASSERT(first != 0, "Raft log indexes start at 1");
  entries_.clear();
  bytes_ = 0;
  first_ = first;
  for (const Entry& entry : entries) add(last() + 1, entry);
}

void EntryWindow::add(Index index, Entry entry) {
  SKIFF_ASSERT(index == last() + 1, "the Raft log would have a gap");
  SKIFF_ASSERT(entry.data != nullptr && entry.term != 0, "an entry without a term or data");
  SKIFF_ASSERT(empty() || entries_.back().entry.term <= entry.term,
               "entry terms must not decrease");
  bytes_ += cost(entry);
  entries_.push_back(Stored{std::move(entry), nullptr});
}

void EntryWindow::truncate(Index from) {
  while (!empty() && last() >= from) {
    bytes_ -= cost(entries_.back().entry);
    entries_.pop_back();
  }
}

void EntryWindow::discard_before(Index first) {
  SKIFF_ASSERT(first <= last() + 1, "cannot discard entries beyond the end of the log");
  for (; first_ < first; ++first_) {
    bytes_ -= cost(entries_.front().entry);
    entries_.pop_front();
  }
}

void EntryWindow::cache_records(Index index, store::Records records) {
  SKIFF_ASSERT(at(index).kind == Entry::Kind::records, "this entry contains no records");
  entries_[index - first_].records = std::move(records);
}

store::Records EntryWindow::take_records(Index index) {
  SKIFF_ASSERT(has(index), "an entry of the Raft log is not in memory");
  return std::move(entries_[index - first_].records);
}

EntryWindow::Retained EntryWindow::retained(Index index, Index min_match, std::size_t minimum,
                                            std::size_t limit) const {
  Retained out;
  for (Index i = index; i >= first_; --i, ++out.entries) {
    if (out.bytes >= minimum && (i < min_match || out.bytes >= limit)) break;
    out.bytes += cost(at(i));
  }
  return out;
}

}  // namespace skiff::raft

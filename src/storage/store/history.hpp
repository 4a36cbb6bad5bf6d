// The in-memory window of recent changes (the watch cache), in revision order: serves reads at
// older revisions and watches that resume.
#pragma once

#include <deque>
#include <map>

#include "index.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::store {

// One published record. With etcd, those of a transaction have the same revision.
struct Change {
  ItemPtr item;
  Slot replaced;  // previous value; its item is null for a new key
  bool erase = false;
  bool is_volatile = false;
  WallTime time{};
  Author author;

  Revision revision() const { return item->modified; }
  const ItemPtr* previous() const {
    return replaced.item && !replaced.erased ? &replaced.item : nullptr;
  }
  Event event() const {
    return {erase ? Event::Type::erase : Event::Type::put, item,
            replaced.erased ? nullptr : replaced.item};
  }
  Record record() const {
    const ItemPtr* before = previous();
    return {item, before != nullptr ? (*before)->modified : 0, erase, is_volatile, time, author};
  }
};

// Version chains need no storage of their own: a version's revision locates the change that created
// it, and that change holds the previous version.
class History {
 public:
  void push(Change change);
  // Prepends an older change that was read back from the log.
  void push_front(Change change);
  // The oldest change, which must exist.
  const Change& front() const { return changes_.front(); }
  void pop_front();
  // Whether pop_front() may have dropped a change of `range` with a revision above `after`. Known
  // for each resource, whose keys start with "/GROUP/PLURAL/"; true for a wider range.
  bool may_have_dropped(const Range& range, Revision after) const;

  bool empty() const noexcept { return changes_.empty(); }
  std::size_t size() const noexcept { return changes_.size(); }
  const Change& operator[](std::size_t i) const { return changes_[i]; }
  // The index of the first change with a greater revision; size() if there is none.
  std::size_t first_after(Revision revision) const;
  // The index of the change that created this version; size() if it is not in the window.
  std::size_t find(std::string_view key, Revision revision) const;
  // Whether change `i` exists and has the revision of the one before. A reader that keeps its
  // position as a revision must not stop between them.
  bool continues_revision(std::size_t i) const {
    return i > 0 && i < size() && changes_[i].revision() == changes_[i - 1].revision();
  }

  // The version that the key of `newest` had at revision `at`; null when it had none.
  ItemPtr version_at(const Slot& newest, Revision at) const;
  // Makes `older` the oldest version of the key of `newest`, unless its chain leaves the window.
  void prepend_version(const Slot& newest, Slot older);

  // Memory used by superseded versions.
  std::size_t bytes() const noexcept { return bytes_; }
  static std::size_t cost(const Change& change);
  static std::size_t size_of(const Item& item) {
    return sizeof(Item) + item.key.capacity() + item.value.size() + 64 * item.attributes.size();
  }

 private:
  std::deque<Change> changes_;
  std::size_t bytes_ = 0;
  std::map<std::string, Revision, std::less<>> dropped_;  // the newest of each resource
  Revision dropped_of_others_ = 0;
};

}  // namespace skiff::store

#include "history.hpp"

#include <algorithm>

namespace skiff::store {
namespace {

// "/GROUP/PLURAL/", or "" if the key is shorter.
std::string_view resource_prefix(std::string_view key) {
  std::size_t end = 0;
  for (int slashes = 0; slashes < 3; ++slashes, ++end) {
    end = key.find('/', end);
    if (end == std::string_view::npos) return {};
  }
  return key.substr(0, end);
}

}  // namespace

std::size_t History::cost(const Change& change) {
  std::size_t bytes = sizeof(Change);
  if (const ItemPtr* previous = change.previous()) bytes += size_of(**previous);
  if (change.erase) bytes += size_of(*change.item);
  return bytes;
}

void History::push(Change change) {
  bytes_ += cost(change);
  changes_.push_back(std::move(change));
}

void History::push_front(Change change) {
  bytes_ += cost(change);
  changes_.push_front(std::move(change));
}

void History::pop_front() {
  constexpr std::size_t kMaxResources = 4096;  // entries outlive their CRDs
  const Change& change = changes_.front();
  const std::string_view resource = resource_prefix(change.item->key);
  if (const auto known = dropped_.find(resource); known != dropped_.end()) {
    known->second = change.revision();
  } else if (dropped_.size() < kMaxResources) {
    dropped_.emplace(resource, change.revision());
  } else {
    dropped_of_others_ = change.revision();
  }
  bytes_ -= cost(change);
  changes_.pop_front();
}

bool History::may_have_dropped(const Range& range, Revision after) const {
  const std::string_view resource = resource_prefix(range.begin);
  if (resource.empty() || range.end.empty() || range.end > Range::prefix(resource).end) return true;
  const auto known = dropped_.find(resource);
  return after < (known != dropped_.end() ? known->second : dropped_of_others_);
}

std::size_t History::first_after(Revision revision) const {
  if (changes_.empty() || changes_.back().revision() <= revision) return changes_.size();
  const auto it = std::upper_bound(changes_.begin(), changes_.end(), revision,
                                   [](Revision r, const Change& c) { return r < c.revision(); });
  return static_cast<std::size_t>(it - changes_.begin());
}

std::size_t History::find(std::string_view key, Revision revision) const {
  for (std::size_t i = first_after(revision - 1); i < size() && changes_[i].revision() == revision;
       ++i) {
    if (changes_[i].item->key == key) return i;
  }
  return size();
}

ItemPtr History::version_at(const Slot& newest, Revision at) const {
  Slot slot = newest;
  while (slot.item && slot.item->modified > at) {
    const std::size_t i = find(slot.item->key, slot.item->modified);
    SKIFF_ASSERT(i < changes_.size(), "a version within the window has no change");
    slot = changes_[i].replaced;
  }
  return slot.erased ? nullptr : slot.item;
}

void History::prepend_version(const Slot& newest, Slot older) {
  const Slot* slot = &newest;
  while (slot->item) {
    const std::size_t i = find(slot->item->key, slot->item->modified);
    if (i == changes_.size()) return;
    Change& change = changes_[i];
    slot = &change.replaced;
    if (slot->item) continue;
    bytes_ -= cost(change);
    change.replaced = std::move(older);
    bytes_ += cost(change);
    return;
  }
}

}  // namespace skiff::store

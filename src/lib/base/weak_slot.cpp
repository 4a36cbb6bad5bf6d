#include "skiff/lib/base/weak_slot.hpp"

#include <mutex>

namespace skiff {

// Slots are numerous and are locked for a few instructions, so they have one mutex.
static constinit std::mutex weak_slot_mutex;  // NOLINT

WeakSlot& WeakSlot::operator=(const WeakSlot& other) noexcept {
  if (this == &other) return *this;
  const std::lock_guard guard(weak_slot_mutex);
  content_.reset();
  return *this;
}

std::shared_ptr<const void> WeakSlot::lock() const {
  const std::lock_guard guard(weak_slot_mutex);
  return content_.lock();
}

std::shared_ptr<const void> WeakSlot::set_if_empty(std::shared_ptr<const void> content) {
  const std::lock_guard guard(weak_slot_mutex);
  if (auto present = content_.lock()) return present;
  content_ = content;
  return content;
}

}  // namespace skiff

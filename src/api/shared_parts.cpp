#include "shared_parts.hpp"

#include <algorithm>

namespace skiff::api {

// The end of an object is unknown until it is parsed, so the key is its beginning and the end of
// the name before it.
std::size_t SharedParts::slot_of(std::string_view json, std::size_t at) {
  constexpr std::size_t kBefore = 8, kKeyBytes = 40;
  return std::hash<std::string_view>()(json.substr(at - std::min(at, kBefore), kKeyBytes)) % kSlots;
}

// No JSON object is a prefix of another, so equal text is the same object.
const SharedParts::Part* SharedParts::find(std::string_view json, std::size_t at) const {
  const Part& part = slots_[slot_of(json, at)];
  return !part.text.empty() && json.substr(at).starts_with(part.text) ? &part : nullptr;
}

void SharedParts::remember(std::string_view json, std::size_t at, std::size_t size,
                           const Value& object) {
  constexpr std::size_t kMinPartBytes = 16, kMaxPartBytes = 4096, kMaxBytes = 256 * 1024;
  if (size < kMinPartBytes || size > kMaxPartBytes) return;
  Part& part = slots_[slot_of(json, at)];
  const bool fits = bytes_ - part.text.size() + size <= kMaxBytes;
  // If it does not fit, emptying the slot makes room for later parts.
  Part next;
  if (fits) next = {std::string(json.substr(at, size)), share(object)};
  bytes_ = bytes_ - part.text.size() + next.text.size();
  part.text.swap(next.text);  // assignment could keep the capacity of a longer text
  part.value.swap(next.value);
}

}  // namespace skiff::api

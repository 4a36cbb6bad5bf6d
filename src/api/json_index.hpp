// The document of an Object: borrowed Values in one allocation, whose strings point into the JSON.
// See docs/decisions/0050-allocator-and-request-cost.md.
#pragma once

#include <atomic>
#include <memory>
#include <string_view>

#include "skiff/api/null_fields.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// The header of that allocation. Reference-counted; every method is thread-safe. No destructor
// runs for the Values and Names in it.
//
// A borrowed array points to its elements. A borrowed object points to its members, which follow a
// pointer to the JsonIndex. If there are many, they are followed by their positions in name order.
// Either may be in another JsonIndex, if pods have it in common (codec/common_parts.hpp).
class JsonIndex {
 public:
  static constexpr std::size_t kMaxUnsorted = 32;

  struct Release {
    void operator()(const JsonIndex* index) const noexcept { index->release(); }
  };
  using Reference = std::unique_ptr<const JsonIndex, Release>;

  // Returns null unless `json` is a well-formed object.
  static Reference create(std::shared_ptr<const void> owner, std::string_view json);
  // For an array or object inside an Object. Returns null unless `json` is well-formed.
  static Reference create_part(std::shared_ptr<const void> owner, std::string_view json,
                               const NullFields* nulls);
  void retain() const noexcept { references_.fetch_add(1, std::memory_order_relaxed); }
  void release() const noexcept;
  // Returns null if the last reference is gone. The memory lasts until `owner` is released.
  Reference retain_if_alive() const noexcept;

  // The index that a borrowed object is a part of.
  static const JsonIndex& of(const Value& object) noexcept;
  // `members` are those of a borrowed object that has more than kMaxUnsorted.
  static const Value* find_sorted(std::span<const Member> members, std::string_view key) noexcept;

  // As the methods of Object.
  const Value* root = nullptr;
  const Value* managed_entries = nullptr;
  std::string_view managed_fields;
  std::string_view metadata_json;

 private:
  friend class Value;
  struct Token;
  class Tokenizer;
  class Layout;

  static Reference assemble(std::shared_ptr<const void> owner, Tokenizer& source,
                            const NullFields* nulls);

  std::shared_ptr<const void> owner_;
  std::span<Reference> common_parts_;
  const Value::Deferred* deferred_ = nullptr;  // a linked list
  mutable std::atomic<std::size_t> references_ = 1;
};

}  // namespace skiff::api

// Lets read-only documents share the objects that they have in common. The pods of one workload,
// and the versions of one pod, differ in a few fields only. See
// docs/decisions/0050-allocator-and-request-cost.md.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/sharing.hpp"

namespace skiff::api {

// A small cache of recently parsed JSON objects. A part of a document is looked up by the text
// around its opening brace, and is found only if all of its text is equal. Not thread-safe.
class SharedParts {
 public:
  struct Part {
    std::string text;
    Value value;
  };

  // The object that begins at offset `at` of `json`, or null. Valid until the next remember().
  const Part* find(std::string_view json, std::size_t at) const;
  // `object` was parsed from `size` bytes at offset `at`, and must not be modified afterwards.
  void remember(std::string_view json, std::size_t at, std::size_t size, const Value& object);

 private:
  static constexpr std::size_t kSlots = 1024;
  static std::size_t slot_of(std::string_view json, std::size_t at);

  std::vector<Part> slots_{kSlots};
  std::size_t bytes_ = 0;  // the total size of the texts
};

// Like parse_json() without limits. All but the root and its "metadata" may be shared with other
// documents. It leaves out members that are null, because drop_null_fields() would end the sharing.
Result<Value> parse_json_shared(std::string_view json, SharedParts& parts);

}  // namespace skiff::api

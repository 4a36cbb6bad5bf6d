// Reads a struct's members in field order, which is fast because most documents are in that order.
#pragma once

#include <span>

#include "same_name.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

class StructReader {
 public:
  // `object` may be null, or of another type.
  StructReader(const Value* object, const Type& type) {
    if (!object) return;
    rest_ = object->members();
    for (const Field& f : type.fields) next(f);
    if (!rest_.empty()) unordered_ = object;
    rest_ = object->members();
  }

  // Call it for each field of the type, in order. Returns null if the member is absent.
  [[gnu::always_inline]] const Value* next(const Field& f) {
    if (rest_.empty()) return nullptr;
    const Member& m = rest_.front();
    if (!same_name(m.name, f.name)) return unordered_ ? unordered_->find(f.name) : nullptr;
    rest_ = rest_.subspan(1);
    return &m.value;
  }

 private:
  std::span<const Member> rest_;
  const Value* unordered_ = nullptr;
};

}  // namespace skiff::api

// JSON merge patch, RFC 7396.
#include "member_eraser.hpp"
#include "skiff/api/patch.hpp"

namespace skiff::api {
namespace {

void remove_null_members(Value& value) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) remove_null_members(item);
  } else if (value.is_object()) {
    std::erase_if(value.mutable_members(), [](const Member& m) { return m.value.is_null(); });
    for (Member& m : value.mutable_members()) remove_null_members(m.value);
  }
}

}  // namespace

// Recursion follows the patch, whose depth the parser bounds.
void merge_patch(Value& doc, const Value& patch) {
  if (!patch.is_object()) {
    // Unlike the RFC, upstream also removes the null members within a list that replaces no object.
    const bool removes_nulls = patch.is_array() && !doc.is_object();
    doc = patch;
    if (removes_nulls) remove_null_members(doc);
    return;
  }
  if (!doc.is_object()) doc = Value::object();
  MemberEraser eraser(doc);
  for (const Member& m : patch.members()) {
    if (m.value.is_null()) {
      eraser.erase_later(m.name);
    } else {
      merge_patch(doc.member(m.name), m.value);
    }
  }
}

}  // namespace skiff::api

// JSON merge patch, RFC 7396.
#include "member_eraser.hpp"
#include "skiff/api/patch.hpp"

namespace skiff::api {

// Recursion follows the patch, whose depth the parser bounds.
void merge_patch(Value& doc, const Value& patch) {
  if (!patch.is_object()) {
    doc = patch;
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

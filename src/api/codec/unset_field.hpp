// How Go encodes a field that is not set.
#pragma once

#include "skiff/api/schema.hpp"

namespace skiff::api {

// True if Go writes `null`, rather than a zero value or nothing.
inline bool is_null_when_unset(const Field& f) {
  if (f.has_pointer) return f.always;
  // `omitempty` does not apply to a time. Only this one has `omitzero`.
  if (f.kind == Kind::time || f.kind == Kind::micro_time) return f.name != "creationTimestamp";
  return f.always && (f.kind == Kind::list || f.kind == Kind::map || f.kind == Kind::bytes ||
                      f.kind == Kind::any);
}

}  // namespace skiff::api

// How Go encodes a field that is not set.
#pragma once

#include "skiff/api/null_fields.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::api {

inline bool is_time(const Field& f) { return f.kind == Kind::time || f.kind == Kind::micro_time; }

// True if Go writes `null`, rather than a zero value or nothing.
inline bool is_null_when_unset(const Field& f) {
  if (f.has_pointer) return f.always;
  // `omitempty` does not apply to a time. Only this one has `omitzero`, in later releases.
  if (is_time(f)) return f.always || f.name != "creationTimestamp";
  return f.always && (f.kind == Kind::list || f.kind == Kind::map || f.kind == Kind::bytes ||
                      f.kind == Kind::any);
}

// NullFields::of() for reading. It includes the times that only other releases write as `null`, so
// that the parsed document does not depend on the release that has stored it.
const NullFields& null_fields_to_read(std::string_view api_version, std::string_view kind);

}  // namespace skiff::api

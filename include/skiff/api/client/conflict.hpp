// Recognizes writes that failed because the caller's copy of the object is outdated.
#pragma once

#include <algorithm>

#include "skiff/lib/base/result.hpp"

namespace skiff::client {

// True for Code::conflict, and for a patch that names the UID of an object that has been replaced.
// The API refuses the latter as a change to an immutable field.
inline bool is_conflict(const Error& error) {
  if (error.code != Code::invalid || !error.details) return error.code == Code::conflict;
  return std::ranges::any_of(error.details->causes,
                             [](const Cause& cause) { return cause.field == "metadata.uid"; });
}

}  // namespace skiff::client

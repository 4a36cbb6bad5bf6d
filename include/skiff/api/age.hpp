// Formats the age of an object as kubectl does: "45s", "5m30s", "3h", "2d4h".
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api {

std::string human_duration(Duration d);
// Returns the time elapsed since an RFC 3339 timestamp, or "<unknown>" if there is no timestamp.
std::string age_of(const Value& timestamp, WallTime now);

}  // namespace skiff::api

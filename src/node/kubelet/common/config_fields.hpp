// Fields of the kubelet's configuration files, and of the responses of its plugins.
#pragma once

#include <string_view>

#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

inline Error field_error(std::string_view field, const std::string& reason) {
  return bad_request(std::string(field) + ": " + reason);
}

// Parses a Go duration such as "1m30s" or "250ms". Fails with bad_request, naming the field.
inline Result<Duration> parse_duration(std::string_view field, std::string_view text) {
  if (text.empty()) return field_error(field, "a duration is missing");
  if (auto parsed = api::parse_go_duration(text); parsed && text[0] != '-') return parsed;
  return field_error(field, "\"" + std::string(text) + "\" is not a valid duration, such as 1m30s");
}

}  // namespace skiff::kubelet

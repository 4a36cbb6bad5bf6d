// Shared helpers for parsing kubelet configuration files.
#pragma once

#include <string_view>

#include "skiff/base/clock.hpp"
#include "skiff/base/result.hpp"

namespace skiff::kubelet {

// As Go writes durations: "1m30s", "250ms". bad_request, with the field's name, for anything else.
Result<Duration> parse_duration(std::string_view field, std::string_view text);

}  // namespace skiff::kubelet

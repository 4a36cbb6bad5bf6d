// Durations in the kubelet's configuration files and in the responses of its plugins.
#pragma once

#include <string_view>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// Parses a Go duration such as "1m30s" or "250ms". Fails with bad_request, naming the field.
Result<Duration> parse_duration(std::string_view field, std::string_view text);

}  // namespace skiff::kubelet

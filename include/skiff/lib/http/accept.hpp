// The Accept header (RFC 9110, section 12.5.1).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/lifetime.hpp"

namespace skiff::http {

// One entry of an Accept header. The type/subtype and the parameter names are in lower case.
struct MediaRange {
  std::string type;
  std::vector<std::pair<std::string, std::string>> parameters;
  double quality = 1;
  std::string_view parameter(std::string_view name) const noexcept SKIFF_LIFETIMEBOUND;
};

// Returns at most 64 entries, the highest quality first.
std::vector<MediaRange> parse_accept(std::string_view header);

}  // namespace skiff::http

// URIs as Go's url.ParseRequestURI accepts them: absolute URIs, absolute paths and "*".
#pragma once

#include <optional>
#include <string_view>

namespace skiff::api {

// The parts point into the text, and are not decoded. Each may be empty.
struct RequestUri {
  std::string_view scheme;
  std::string_view host;  // with the port
  bool has_user = false;

  static std::optional<RequestUri> parse(std::string_view text);
};

}  // namespace skiff::api

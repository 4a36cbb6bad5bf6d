// Parses the watch wire format: one JSON object per line.
#pragma once

#include <string_view>

#include "skiff/api/client/client.hpp"

namespace skiff::client {

// Parses one line. An ERROR event is returned as the Error that it carries.
Result<WatchEvent> event_from_line(std::string_view line);

}  // namespace skiff::client

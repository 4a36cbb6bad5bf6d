// Text that others control, as history and undo print it. It cannot pass for a line of its own.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/schema.hpp"

namespace skiff::history {

// Escapes control characters, and everything that breaks a line.
std::string one_line(std::string_view text);
// The same, and in quotes if it could be read as several words.
std::string one_word(std::string_view text);
// `deployment.apps/web`.
std::string shown_name(const api::Resource& resource, std::string_view name);

}  // namespace skiff::history

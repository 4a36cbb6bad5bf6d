// Files of plain text that people write, such as tokens, keys and lists of names.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::api {

// Reads a file, and converts it as decode_text() does. Errors name the file. Blocks.
Result<std::string> read_text_file(const std::string& path);

}  // namespace skiff::api

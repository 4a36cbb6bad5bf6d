// Formats errors as kubectl does.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubectl {

// "Error from server (NotFound): pods "x" not found" for what the server refused, "error: ..." for
// what is wrong with the command itself.
std::string error_line(const Error& error);

}  // namespace skiff::kubectl

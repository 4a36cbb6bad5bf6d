// The question that every command asks before it deletes data.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::cmdutil {

// If standard input is a terminal, asks there whether to delete `target`, and fails unless the
// answer is yes. Otherwise succeeds. Blocks.
Result<void> confirm_deletion(const std::string& target);

}  // namespace skiff::cmdutil

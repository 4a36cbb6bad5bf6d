// Path resolution in untrusted file trees.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

// Returns the target of the symbolic link at an absolute path whose parents are not links, or
// nullopt if it is not a link.
using LinkReader = std::function<std::optional<std::string>(const std::string& path)>;

// Follows symbolic links as if the tree were the root. The result is absolute and has no links,
// "." or ".."; "" is the root. Its components need not exist. Code::invalid for a NUL byte, or if
// it takes more than `max_steps` components, as a loop does.
Result<std::string> resolve_path(std::string path, const LinkReader& read_link,
                                 int max_steps = 256);

// A LinkReader for the tree at `root`, which is relative to the descriptor `at`. Only for trees
// that nobody else can modify. Blocks.
LinkReader links_in(int at, std::string root);

// "a/b/c" -> {"a/b", "c"}; "c" -> {"", "c"}.
std::pair<std::string, std::string> split_path(std::string_view path);

}  // namespace skiff::runtime

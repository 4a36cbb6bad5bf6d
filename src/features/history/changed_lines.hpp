// The lines in which two versions of a text differ.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::history {

// Adjacent lines, joined by newlines. A side is absent if lines were only added or only removed.
struct ChangedLines {
  std::size_t line = 0;  // where they begin in the later version, from 1
  std::optional<std::string> before;
  std::optional<std::string> after;
};

// In the order of the text. Changes that are too far apart to align cheaply count as one.
std::vector<ChangedLines> changed_lines(std::string_view before, std::string_view after);

}  // namespace skiff::history

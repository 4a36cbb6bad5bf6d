#include "changed_lines.hpp"

#include <algorithm>
#include <cstdint>
#include <span>

#include "skiff/lib/base/text.hpp"

namespace skiff::history {
namespace {

using TextLines = std::span<const std::string_view>;

constexpr std::uint64_t kMaxAlignedPairs = 1'000'000;

std::optional<std::string> joined_lines(TextLines lines) {
  if (lines.empty()) return std::nullopt;
  std::string text(lines.front());
  for (const std::string_view line : lines.subspan(1)) text.append("\n").append(line);
  return text;
}

// The positions in `a` and `b` of a longest common subsequence, or none if that is costly to find.
std::vector<std::pair<std::size_t, std::size_t>> common_lines(TextLines a, TextLines b) {
  if (std::uint64_t{a.size()} * b.size() > kMaxAlignedPairs) return {};
  std::vector<std::uint32_t> table((a.size() + 1) * (b.size() + 1));
  const auto length = [&](std::size_t i, std::size_t j) -> std::uint32_t& {
    return table[(i * (b.size() + 1)) + j];  // for the lines from `i` and `j` on
  };
  for (std::size_t i = a.size(); i-- > 0;) {
    for (std::size_t j = b.size(); j-- > 0;) {
      length(i, j) =
          a[i] == b[j] ? length(i + 1, j + 1) + 1 : std::max(length(i + 1, j), length(i, j + 1));
    }
  }
  std::vector<std::pair<std::size_t, std::size_t>> common;
  for (std::size_t i = 0, j = 0; i < a.size() && j < b.size();) {
    if (a[i] == b[j]) {
      common.emplace_back(i++, j++);
    } else if (length(i + 1, j) >= length(i, j + 1)) {
      ++i;
    } else {
      ++j;
    }
  }
  return common;
}

}  // namespace

std::vector<ChangedLines> changed_lines(std::string_view before, std::string_view after) {
  const std::vector<std::string_view> old_lines = split(before, '\n');
  const std::vector<std::string_view> new_lines = split(after, '\n');
  TextLines a = old_lines;
  TextLines b = new_lines;
  const auto same = static_cast<std::size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
  a = a.subspan(same);
  b = b.subspan(same);
  while (!a.empty() && !b.empty() && a.back() == b.back()) {
    a = a.first(a.size() - 1);
    b = b.first(b.size() - 1);
  }
  auto common = common_lines(a, b);
  common.emplace_back(a.size(), b.size());
  std::vector<ChangedLines> out;
  std::size_t i = 0;
  std::size_t j = 0;
  for (const auto& [end_a, end_b] : common) {
    if (i < end_a || j < end_b) {
      out.push_back({same + j + 1, joined_lines(a.subspan(i, end_a - i)),
                     joined_lines(b.subspan(j, end_b - j))});
    }
    i = end_a + 1;
    j = end_b + 1;
  }
  return out;
}

}  // namespace skiff::history

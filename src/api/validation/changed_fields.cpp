#include "validation/changed_fields.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxChangedFields = 10;

std::string brief_value(const Value& value) {
  constexpr std::size_t kMaxLength = 100;
  if (value.is_null()) return "(unset)";
  std::string text = to_json(value);
  return text.size() <= kMaxLength ? text : "...";
}

// Stops at one line more than kMaxChangedFields.
void add_changed_fields(const std::string& path, const Value& now, const Value& before,
                        std::vector<std::string>& lines) {
  if (lines.size() > kMaxChangedFields || now == before) return;
  if (now.is_object() && before.is_object()) {
    for (const Member& m : now.members())
      add_changed_fields(path + "." + std::string(m.name), m.value, before[m.name], lines);
    for (const Member& m : before.members()) {
      if (!now.has(m.name))
        add_changed_fields(path + "." + std::string(m.name), {}, m.value, lines);
    }
  } else if (now.is_array() && before.is_array()) {
    for (std::size_t i = 0; i < std::max(now.size(), before.size()); ++i)
      add_changed_fields(fmt::format("{}[{}]", path, i), now[i], before[i], lines);
  } else {
    lines.push_back(fmt::format("\n  {}: {} -> {}", path, brief_value(before), brief_value(now)));
  }
}

}  // namespace

std::string changed_fields(const std::string& path, const Value& now, const Value& before) {
  std::vector<std::string> lines;
  add_changed_fields(path, now, before, lines);
  if (lines.size() > kMaxChangedFields) lines.back() = "\n  and more";
  return join(lines, "");
}

}  // namespace skiff::api

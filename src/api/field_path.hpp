// The paths of fields in messages: `spec.containers[0].name`.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>

namespace skiff::api {

using Path = std::string;

inline Path child(const Path& path, std::string_view name) {
  Path out;
  out.reserve(path.size() + 1 + name.size());
  if (!path.empty()) out.append(path) += '.';
  out += name;
  return out;
}
inline Path at(const Path& path, std::size_t index) { return fmt::format("{}[{}]", path, index); }
// at(child(parent, field), index), without the intermediate strings.
inline Path element_path(std::string_view parent, std::string_view field, std::size_t index) {
  const std::string digits = fmt::to_string(index);
  const std::string_view dot = parent.empty() ? "" : ".";
  Path path;
  path.reserve(parent.size() + dot.size() + field.size() + digits.size() + 2);
  path.append(parent).append(dot).append(field).append("[").append(digits).append("]");
  return path;
}
inline Path key(const Path& path, std::string_view name) {
  return path + "[" + std::string(name) + "]";
}

}  // namespace skiff::api

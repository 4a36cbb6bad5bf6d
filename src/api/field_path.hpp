// The paths of fields in messages: `spec.containers[0].name`.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>

namespace skiff::api {

using Path = std::string;

inline Path child(std::string_view path, std::string_view name) {
  Path out;
  out.reserve(path.size() + name.size() + 5);  // with a dot and a small index
  if (!path.empty()) out.append(path) += '.';
  out += name;
  return out;
}
inline Path at(Path path, std::size_t index) {
  (path += '[').append(fmt::format_int(index).c_str()) += ']';
  return path;
}
inline Path element_path(std::string_view parent, std::string_view field, std::size_t index) {
  return at(child(parent, field), index);
}
inline Path key(const Path& path, std::string_view name) {
  return path + "[" + std::string(name) + "]";
}

}  // namespace skiff::api

// The paths of fields in messages: `spec.containers[0].name`.
#pragma once

#include <string>
#include <string_view>

namespace skiff::api {

using Path = std::string;

inline Path child(const Path& path, std::string_view name) {
  return path.empty() ? Path(name) : path + "." + std::string(name);
}
inline Path at(const Path& path, std::size_t index) {
  return path + "[" + std::to_string(index) + "]";
}
inline Path key(const Path& path, std::string_view name) {
  return path + "[" + std::string(name) + "]";
}

}  // namespace skiff::api

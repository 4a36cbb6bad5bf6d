#include "image/path_walk.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::runtime {

Result<std::string> resolve_path(std::string path, const LinkReader& read_link, int max_steps) {
  if (path.find('\0') != std::string::npos) return Error{Code::invalid, "the path has a NUL byte"};
  std::string resolved;
  std::string_view rest = path;
  for (int steps = 0; !rest.empty(); ++steps) {
    if (steps == max_steps) {
      return Error{Code::invalid, "too many path components or symbolic links"};
    }
    const std::string name(next_token(rest, '/'));
    if (name == ".." && !resolved.empty()) resolved.erase(resolved.rfind('/'));
    if (name.empty() || name == "." || name == "..") continue;
    std::string next = resolved + "/" + name;
    std::optional<std::string> target = read_link(next);
    if (!target) {
      resolved = std::move(next);
      continue;
    }
    if (target->starts_with('/')) resolved.clear();
    path = target->append("/").append(rest);
    rest = path;
  }
  return resolved;
}

LinkReader links_in(int at, std::string root) {
  return [at, root = std::move(root)](const std::string& path) -> std::optional<std::string> {
    std::string target;
    if (sys::real_system().read_link(at, (root + path).c_str(), target) < 0) return std::nullopt;
    return target;
  };
}

std::pair<std::string, std::string> split_path(std::string_view path) {
  const auto slash = path.rfind('/');
  if (slash == std::string_view::npos) return {"", std::string(path)};
  return {std::string(path.substr(0, slash)), std::string(path.substr(slash + 1))};
}

}  // namespace skiff::runtime

#include "image/layer_stack.hpp"

#include <fcntl.h>
#include <sys/xattr.h>

#include <algorithm>
#include <array>
#include <set>

#include "skiff/base/text.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::runtime {
namespace {

// The first requires privilege in the initial user namespace; see sys::overlay_needs_userxattr.
constexpr std::array kOverlayPrefixes = {"trusted.overlay.", "user.overlay."};
// Both limit the work that a hostile image can cause.
constexpr int kMaxLookupSteps = 256;
constexpr int kMaxInheritanceDepth = 64;

FileMeta directory_meta(const std::string& path) {
  struct stat st {};
  if (::lstat(path.c_str(), &st) != 0) return {};
  return {st.st_mode & 07777U, st.st_uid, st.st_gid, st.st_mtim, {}};
}

void collect_inherited(const MergedEntry& directory, int depth, DirectoryList& out) {
  const auto& sources = directory.sources;
  if (sources.size() < 2 || depth > kMaxInheritanceDepth) return;
  std::size_t declared = sources.size() - 1;
  while (declared > 0 && has_layer_flag(sources[declared], kImplicitFlag)) --declared;
  const FileMeta wanted = directory_meta(sources[declared]);
  const FileMeta top = directory_meta(sources.back());
  out.emplace_back(trim(directory.path, "/"), wanted);
  const std::size_t size = out.size();

  std::set<std::string> children;
  for (std::size_t i = 1; i < sources.size(); ++i) {
    std::vector<std::string> names;
    sys::real_system().list_directory(sources[i].c_str(), names, true);
    children.insert(names.begin(), names.end());
  }
  for (const auto& name : children) collect_inherited(directory.child(name), depth + 1, out);
  const bool correct = top.mode == wanted.mode && top.uid == wanted.uid && top.gid == wanted.gid;
  if (correct && out.size() == size) out.pop_back();
}

}  // namespace

std::vector<std::string> distinct_layers(const std::vector<std::string>& layers) {
  std::vector<std::string> out;
  for (const auto& layer : layers) {
    std::erase(out, layer);
    out.push_back(layer);
  }
  return out;
}

bool set_layer_flag(int directory, std::string_view flag) {
  const auto set = [&](std::string prefix) {
    return ::fsetxattr(directory, prefix.append(flag).c_str(), "y", 1, 0) == 0;
  };
  return set(kOverlayPrefixes[0]) || (errno == EPERM && set(kOverlayPrefixes[1]));
}

void clear_layer_flag(int directory, std::string_view flag) {
  for (std::string prefix : kOverlayPrefixes)
    ::fremovexattr(directory, prefix.append(flag).c_str());
}

bool has_layer_flag(const std::string& directory, std::string_view flag) {
  return std::ranges::any_of(kOverlayPrefixes, [&](std::string prefix) {
    char value = 0;
    return ::lgetxattr(directory.c_str(), prefix.append(flag).c_str(), &value, 1) == 1 &&
           value == 'y';
  });
}

bool is_overlay_attribute(std::string_view name) {
  return std::ranges::any_of(kOverlayPrefixes,
                             [&](const char* prefix) { return name.starts_with(prefix); });
}

bool is_whiteout(const struct stat& st) { return S_ISCHR(st.st_mode) && st.st_rdev == 0; }

MergedEntry MergedEntry::child(const std::string& name) const {
  MergedEntry out{path + "/" + name, 0, {}};
  if (type != S_IFDIR || name.find('\0') != std::string::npos) return out;
  for (auto parent = sources.rbegin(); parent != sources.rend(); ++parent) {
    const std::string source = *parent + "/" + name;
    struct stat st {};
    if (::lstat(source.c_str(), &st) != 0) {
      if (errno == ENOENT) continue;
      break;
    }
    if (is_whiteout(st) || (out.type == S_IFDIR && !S_ISDIR(st.st_mode))) break;
    out.type = st.st_mode & S_IFMT;
    out.sources.push_back(source);
    if (out.type != S_IFDIR || has_layer_flag(source, kOpaqueFlag)) break;
  }
  std::ranges::reverse(out.sources);
  return out;
}

Result<MergedEntry> resolve_in_layers(const std::vector<std::string>& layers, std::string path) {
  if (path.find('\0') != std::string::npos) return Error{Code::invalid, "the path has a NUL byte"};
  std::vector<MergedEntry> stack = {MergedEntry::root(layers)};
  std::string_view rest = path;
  for (int steps = 0; !rest.empty(); ++steps) {
    if (steps == kMaxLookupSteps) {
      return Error{Code::invalid, "too many path components or symbolic links"};
    }
    const std::string name(next_token(rest, '/'));
    if (name == ".." && stack.size() > 1) stack.pop_back();
    if (name.empty() || name == "." || name == "..") continue;
    MergedEntry entry = stack.back().child(name);
    if (entry.type != S_IFLNK) {
      stack.push_back(std::move(entry));
      continue;
    }
    std::string target;
    const int status = sys::real_system().read_link(AT_FDCWD, entry.sources[0].c_str(), target);
    if (status < 0) return errno_error(-status, "failed to read the link " + entry.path);
    if (target.starts_with('/')) stack.resize(1);
    path = target.append("/").append(rest);
    rest = path;
  }
  return std::move(stack.back());
}

DirectoryList inherited_directories(const std::vector<std::string>& layers) {
  DirectoryList out;
  collect_inherited(MergedEntry::root(layers), 0, out);
  return out;
}

}  // namespace skiff::runtime

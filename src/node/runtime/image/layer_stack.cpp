#include "image/layer_stack.hpp"

#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>
#include <filesystem>
#include <tuple>

#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/runtime/layers.hpp"

namespace skiff::runtime {
namespace {

// The first requires privilege in the initial user namespace; see sys::overlay_needs_userxattr.
constexpr std::array kOverlayPrefixes = {"trusted.overlay.", "user.overlay."};
constexpr int kMaxInheritanceDepth = 64;           // limits the work that a hostile image can cause
constexpr std::size_t kMaxListBytes = 16U << 20U;  // a LinkList or DirectoryList in memory

bool is_regular_file(const std::string& path) {
  struct stat st {};
  return ::lstat(path.c_str(), &st) == 0 && S_ISREG(st.st_mode);
}

bool has_whiteout_marker(const std::string& directory, std::string_view name) {
  return is_regular_file(directory + "/" + whiteout_marker(name));
}

// The path of the hard link to a lower layer that this entry of `layer` stands for, if any.
std::optional<std::string> lower_link_at(const std::string& layer, const std::string& path,
                                         const struct stat& st) {
  if (!S_ISREG(st.st_mode) || st.st_size == 0) return std::nullopt;
  const auto [parent, name] = split_path(path);
  if (!is_marker(name, st)) {
    return has_layer_flag(layer + path, kLowerLinkFlag) ? std::optional(path) : std::nullopt;
  }
  std::string link = parent + "/" + name.substr(kWhiteoutPrefix.size());
  struct stat later_entry {};
  if (::lstat((layer + link).c_str(), &later_entry) == 0) return std::nullopt;
  return link;
}

FileMeta directory_meta(const std::string& path) {
  struct stat st {};
  if (::lstat(path.c_str(), &st) != 0) return {};
  return {st.st_mode & 07777U, st.st_uid, st.st_gid, st.st_mtim, image_xattrs(path)};
}

bool have_same_access(const FileMeta& a, const FileMeta& b) {
  return std::tie(a.mode, a.uid, a.gid, a.xattrs) == std::tie(b.mode, b.uid, b.gid, b.xattrs);
}

// Returns the host path of the directory that gives the directory `path` of layer `index` its
// metadata. Like containerd, this looks for it in one lower layer at a time, follows that layer's
// links, and does not consider whether a layer in between hides it.
std::string declaring_directory(const std::vector<std::string>& layers, std::size_t index,
                                std::string path) {
  std::string found = layers[index] + path;
  while (index > 0 && has_layer_flag(found, kImplicitFlag)) {
    const std::string& layer = layers[--index];
    const auto resolved = resolve_path(path, links_in(AT_FDCWD, layer));
    struct stat st {};
    if (!resolved) break;
    if (::lstat((layer + *resolved).c_str(), &st) != 0 && errno == ENOENT) {
      const auto [parent, name] = split_path(*resolved);
      if (!has_whiteout_marker(layer + parent, name)) continue;
    }
    if (!S_ISDIR(st.st_mode)) break;
    path = *resolved;
    found = layer + path;
  }
  return found;
}

std::size_t bytes_in_memory(const DirectoryList::value_type& directory) {
  std::size_t bytes = sizeof directory + directory.first.size();
  for (const auto& xattr : directory.second.xattrs) {
    bytes += sizeof xattr + xattr.first.size() + xattr.second.size();
  }
  return bytes;
}

// Calls `visit` once with the name of each subdirectory of any of the sources, until it returns
// false. Returns whether they contain a character device, which may be a whiteout.
bool for_each_subdirectory(const std::vector<std::string>& sources,
                           const std::function<bool(const std::string&)>& visit) {
  bool has_devices = false;
  for (auto source = sources.begin(); source != sources.end(); ++source) {
    std::error_code error, ignored;
    for (std::filesystem::directory_iterator it(*source, error), end; !error && it != end;
         it.increment(error)) {
      if (it->is_symlink(ignored)) continue;
      has_devices = has_devices || it->is_character_file(ignored);
      if (!it->is_directory(ignored)) continue;
      const std::string name = it->path().filename();
      const bool is_topmost = std::none_of(source + 1, sources.end(), [&](const auto& upper) {
        struct stat st {};
        return ::lstat((upper + "/" + name).c_str(), &st) == 0;
      });
      if (is_topmost && !visit(name)) return has_devices;
    }
  }
  return has_devices;
}

struct InheritedDirectories {
  DirectoryList list;
  std::size_t bytes = 0;

  bool is_too_large() const { return bytes > kMaxListBytes; }
};

void collect_inherited(const std::vector<std::string>& layers, const MergedEntry& directory,
                       int depth, InheritedDirectories& out) {
  if (directory.type != S_IFDIR || depth > kMaxInheritanceDepth) return;
  const std::string& source = directory.sources.back();
  std::size_t index = layers.size() - 1;
  while (layers[index] + directory.path != source) --index;
  FileMeta wanted = directory_meta(declaring_directory(layers, index, directory.path));
  const bool is_correct = have_same_access(wanted, directory_meta(source));
  out.list.emplace_back(trim(directory.path, "/"), std::move(wanted));
  const std::size_t size = out.list.size();
  out.bytes += bytes_in_memory(out.list.back());

  const bool has_devices = for_each_subdirectory(directory.sources, [&](const std::string& name) {
    if (out.is_too_large()) return false;
    collect_inherited(layers, directory.child(name), depth + 1, out);
    return true;
  });
  const bool lists_whiteouts = has_devices && directory.sources.size() == 1;
  if (!is_correct || lists_whiteouts || out.list.size() > size || out.is_too_large()) return;
  out.bytes -= bytes_in_memory(out.list.back());
  out.list.pop_back();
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

std::string whiteout_marker(std::string_view name) {
  return std::string(kWhiteoutPrefix).append(name);
}

std::string flag_marker(std::string_view flag) { return whiteout_marker(whiteout_marker(flag)); }

bool is_marker(std::string_view name, const struct stat& st) {
  return S_ISREG(st.st_mode) && name.starts_with(kWhiteoutPrefix);
}

bool has_marker_files(const std::vector<std::string>& layers) {
  return std::ranges::any_of(layers, [](const std::string& layer) {
    return is_regular_file(layer + "/" + flag_marker(kMarkersFlag));
  });
}

std::vector<sys::TreeEntry> MarkerConverter::convert(sys::TreeEntry entry, Part part) {
  const auto marker = [&](std::string path) {
    return sys::TreeEntry{std::move(path), S_IFREG | 0600, entry.uid, entry.gid};
  };
  const auto take_flag = [&](std::string_view flag) {
    std::size_t removed = 0;
    for (std::string prefix : kOverlayPrefixes) removed += entry.xattrs.erase(prefix.append(flag));
    return removed != 0;
  };
  const auto [parent, name] = split_path(entry.path);
  const std::string whiteout = parent + "/" + whiteout_marker(name);
  if (S_ISCHR(entry.mode) && entry.device == 0) return {marker(whiteout)};
  if (name == flag_marker(kMarkersFlag)) return {};  // the root has brought it
  if (const auto target = renamed_.find(entry.hard_link_target); target != renamed_.end()) {
    entry.hard_link_target = target->second;
    entry.path = whiteout;
  } else if (S_ISREG(entry.mode) && take_flag(kLowerLinkFlag)) {
    renamed_[entry.path] = whiteout;
    entry.path = whiteout;
  }
  if (!S_ISDIR(entry.mode)) return {std::move(entry)};
  std::vector<sys::TreeEntry> out;
  if (part == Part::root) out.push_back(marker(entry.path + "/" + flag_marker(kMarkersFlag)));
  for (const auto flag : {kOpaqueFlag, kImplicitFlag, kLowerLinkFlag, kLostOwnersFlag}) {
    if (take_flag(flag)) out.push_back(marker(entry.path + "/" + flag_marker(flag)));
  }
  out.insert(out.begin(), std::move(entry));
  return out;
}

bool set_layer_flag(int fd, std::string_view flag) {
  const auto set = [&](std::string prefix) {
    return ::fsetxattr(fd, prefix.append(flag).c_str(), "y", 1, 0) == 0;
  };
  return set(kOverlayPrefixes[0]) || (errno == EPERM && set(kOverlayPrefixes[1]));
}

void clear_layer_flag(int directory, std::string_view flag) {
  for (std::string prefix : kOverlayPrefixes)
    ::fremovexattr(directory, prefix.append(flag).c_str());
  ::unlinkat(directory, flag_marker(flag).c_str(), 0);
}

bool has_layer_flag(const std::string& directory, std::string_view flag) {
  if (is_regular_file(directory + "/" + flag_marker(flag))) return true;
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
      if (errno == ENOENT && !has_whiteout_marker(*parent, name)) continue;
      break;
    }
    if (is_whiteout(st) || is_marker(name, st) || (out.type == S_IFDIR && !S_ISDIR(st.st_mode)))
      break;
    out.type = st.st_mode & S_IFMT;
    out.sources.push_back(source);
    if (out.type != S_IFDIR || has_layer_flag(source, kOpaqueFlag) ||
        has_whiteout_marker(*parent, name))
      break;
  }
  std::ranges::reverse(out.sources);
  return out;
}

const MergedEntry& MergedView::entry(const std::string& path) {
  constexpr std::size_t kMaxCachedBytes = 4U << 20U;
  if (cached_bytes_ > kMaxCachedBytes) {
    // The root and the other ancestors stay, since resolving a path asks for each in turn.
    const std::string below = path + "/";
    std::erase_if(entries_, [&](const auto& e) { return !below.starts_with(e.first + "/"); });
    cached_bytes_ = 0;
  }
  return cached_entry(path);
}

const MergedEntry& MergedView::cached_entry(const std::string& path) {
  if (const auto it = entries_.find(path); it != entries_.end()) return it->second;
  const auto [parent, name] = split_path(path);
  const MergedEntry& found = entries_.emplace(path, cached_entry(parent).child(name)).first->second;
  cached_bytes_ += (2 + found.sources.size()) * (sizeof found + path.size());
  return found;
}

std::optional<std::string> MergedView::read_link(const std::string& path) {
  const MergedEntry& found = entry(path);
  if (found.type != S_IFLNK) return std::nullopt;
  return links_in(AT_FDCWD, "")(found.sources.front());
}

Result<MergedEntry> MergedView::resolve(std::string path) {
  const auto links = [this](const std::string& at) { return read_link(at); };
  SKIFF_TRY(const std::string resolved, resolve_path(std::move(path), links));
  return entry(resolved);
}

Result<LinkList> lower_links(const std::vector<std::string>& lower, const std::string& layer) {
  LinkList links;
  if (!has_layer_flag(layer, kLowerLinkFlag)) return links;
  Budget bytes(kMaxListBytes);
  sys::for_each_entry(layer, [&](const std::string& path, const struct stat& st) {
    const std::optional<std::string> link = lower_link_at(layer, path, st);
    if (!link) return true;
    if (!bytes.spend(sizeof(LinkList::value_type) + path.size() +
                     static_cast<std::size_t>(st.st_size)))
      return false;
    std::string& target = links.emplace_back(link->substr(1), "").second;
    sys::real_system().read_file((layer + path).c_str(), target, PATH_MAX);
    return true;
  });
  if (bytes.exceeded()) return invalid("corrupt image: a layer has too many hard links to others");
  MergedView view(distinct_layers(lower));
  for (auto& [path, target] : links) {
    SKIFF_TRY(const std::string clean, clean_path(target));
    const auto [parent, name] = split_path(clean);
    SKIFF_TRY(const MergedEntry directory, view.resolve(parent));
    const MergedEntry file = directory.child(name);
    if (file.type == 0 || file.type == S_IFDIR) {
      return Error{Code::invalid, "corrupt image: " + path + " is a hard link to " + target +
                                      ", which is not a file of the image"};
    }
    target = file.sources.front();
  }
  return links;
}

Result<DirectoryList> inherited_directories(const std::vector<std::string>& layers) {
  if (layers.empty()) return DirectoryList();
  InheritedDirectories out;
  collect_inherited(layers, MergedEntry::root(distinct_layers(layers)), 0, out);
  if (out.is_too_large()) {
    return invalid(
        "the image has too many directories that inherit a lower layer's owner or mode, or have "
        "whiteouts");
  }
  return std::move(out.list);
}

std::vector<std::pair<std::string, std::string>> image_xattrs(const std::string& path) {
  std::vector<std::pair<std::string, std::string>> out;
  const auto read = [](const auto& call) {
    std::string bytes(static_cast<std::size_t>(std::max<ssize_t>(call(nullptr, 0), 0)), '\0');
    if (!bytes.empty() && call(bytes.data(), bytes.size()) < 0) bytes.clear();
    return bytes;
  };
  const std::string names =
      read([&](char* to, std::size_t size) { return ::llistxattr(path.c_str(), to, size); });
  for (const std::string_view part : split(names, '\0')) {
    const std::string name(part);
    if (name.empty() || is_overlay_attribute(name) || name == "security.selinux") continue;
    out.emplace_back(name, read([&](char* to, std::size_t size) {
                       return ::lgetxattr(path.c_str(), name.c_str(), to, size);
                     }));
  }
  std::ranges::sort(out);
  return out;
}

}  // namespace skiff::runtime

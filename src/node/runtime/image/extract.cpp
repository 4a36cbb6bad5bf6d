#include "image/extract.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/ranges.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <memory>

#include "image/layer_stack.hpp"
#include "image/path_walk.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

Error unpack_error(std::string_view what, std::string_view path) {
  const int number = errno;
  return errno_error(number, fmt::format("failed to unpack {}: {}", path, what));
}

UniqueFd open_subdirectory(int parent, const std::string& name) {
  return UniqueFd(::openat(parent, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

// The mode is 0 if there is no such entry.
struct stat entry_status(int directory, const std::string& name) {
  struct stat st {};
  if (::fstatat(directory, name.c_str(), &st, AT_SYMLINK_NOFOLLOW) != 0) st.st_mode = 0;
  return st;
}

bool remove_entry(int parent, const std::string& name) {
  if (::unlinkat(parent, name.c_str(), 0) == 0) return true;
  if (errno != EISDIR) return false;
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(
      ::fdopendir(open_subdirectory(parent, name).release()), ::closedir);
  if (!directory) return false;
  while (const dirent* entry = ::readdir(directory.get())) {
    const std::string child = entry->d_name;
    if (child != "." && child != ".." && !remove_entry(::dirfd(directory.get()), child)) {
      return false;
    }
  }
  return ::unlinkat(parent, name.c_str(), AT_REMOVEDIR) == 0;
}

// Creates a marker file (layer_stack.hpp) in the layer `root`. These set errno on failure.
bool add_marker(int root, int directory, const std::string& name) {
  const auto create = [](int at, const std::string& file) {
    constexpr int kFlags = O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
    return static_cast<bool>(UniqueFd(::openat(at, file.c_str(), kFlags, 0600)));
  };
  return create(root, flag_marker(kMarkersFlag)) && create(directory, name);
}

bool add_flag(int root, int directory, std::string_view flag) {
  return set_layer_flag(directory, flag) || add_marker(root, directory, flag_marker(flag));
}

// Makes the file `source`, which holds the target of a link to a lower layer, the marker of `name`.
bool add_link_marker(int root, int source_directory, const std::string& source, int directory,
                     const std::string& name) {
  const std::string marker = whiteout_marker(name);
  return add_marker(root, directory, marker) && ::unlinkat(directory, marker.c_str(), 0) == 0 &&
         ::linkat(source_directory, source.c_str(), directory, marker.c_str(), 0) == 0;
}

// The attributes of overlayfs and of security modules would let a layer control the host's
// behavior.
bool allowed_xattr(std::string_view name) {
  return name == "security.capability" || name.starts_with("system.posix_acl_") ||
         (name.starts_with("user.") && !is_overlay_attribute(name));
}

// Owners and attributes that need more privilege or another file system are left out: the file
// works without them. Never follows a symlink (CVE-2021-32760).
// If the entry is open, `fd` saves the lookups of its name.
Result<void> set_meta(const UniqueFd& root, int directory, const std::string& name, mode_t type,
                      const FileMeta& meta, int fd = -1) {
  // The owner comes first, because changing it clears set-user-ID and capabilities.
  const int owned =
      fd >= 0 ? ::fchown(fd, meta.uid, meta.gid)
              : ::fchownat(directory, name.c_str(), meta.uid, meta.gid, AT_SYMLINK_NOFOLLOW);
  if (owned != 0 && (meta.uid != 0 || meta.gid != 0)) {
    add_flag(root.get(), root.get(), kLostOwnersFlag);
  }
  if (!meta.xattrs.empty() && (S_ISREG(type) || S_ISDIR(type))) {
    const UniqueFd file(::openat(directory, name.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
    for (const auto& [key, value] : meta.xattrs) {
      if (allowed_xattr(key)) ::fsetxattr(file.get(), key.c_str(), value.data(), value.size(), 0);
    }
  }
  // A directory must stay writable until finish() if this process cannot override permissions.
  const mode_t mode = (meta.mode & 07777U) | (S_ISDIR(type) && ::geteuid() != 0 ? S_IRWXU : 0U);
  if (!S_ISLNK(type) &&
      (fd >= 0 ? ::fchmod(fd, mode) : ::fchmodat(directory, name.c_str(), mode, 0)) != 0) {
    return unpack_error("setting the mode", name);
  }
  const timespec times[2] = {meta.modified, meta.modified};
  if ((fd >= 0 ? ::futimens(fd, times)
               : ::utimensat(directory, name.c_str(), times, AT_SYMLINK_NOFOLLOW)) != 0) {
    return unpack_error("setting times", name);
  }
  return {};
}

}  // namespace

Result<std::string> clean_path(std::string_view path, std::size_t max_bytes) {
  const Error unsafe_path{Code::invalid, fmt::format("unsafe path in the image: \"{}\"", path)};
  if (path.size() > max_bytes || path.find('\0') != std::string_view::npos) return unsafe_path;
  std::vector<std::string_view> parts;
  for (const std::string_view part : split_nonempty(path, "/")) {
    if (part == ".") continue;
    if (part == "..") {
      if (!parts.empty()) parts.pop_back();
    } else {
      if (part.size() > 255) return unsafe_path;
      parts.push_back(part);
    }
  }
  return fmt::to_string(fmt::join(parts, "/"));
}

std::span<const dev_t> harmless_devices() {
  static const dev_t devices[] = {makedev(1, 3), makedev(1, 5), makedev(1, 7),
                                  makedev(1, 8), makedev(1, 9), makedev(5, 0)};
  return devices;
}

Result<Extractor> Extractor::open(const std::string& directory) {
  UniqueFd root(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root) return errno_error(errno, "failed to open " + directory);
  return Extractor(std::move(root));
}

Result<std::string> Extractor::resolve(const std::string& path) const {
  constexpr int kMaxSteps = PATH_MAX / 2;
  auto resolved = resolve_path(path, links_in(root_.get(), "."), kMaxSteps);
  if (resolved && resolved->size() >= PATH_MAX) resolved = Error{Code::invalid, "path too long"};
  if (!resolved) return annotate(resolved.error(), "failed to unpack " + path);
  return resolved;
}

// A directory that replaces a whiteout must still hide the lower layers.
Result<UniqueFd> Extractor::make_subdirectory(int parent, const std::string& name) const {
  const bool whiteout = is_whiteout(entry_status(parent, name));
  if (whiteout) ::unlinkat(parent, name.c_str(), 0);
  if (::mkdirat(parent, name.c_str(), 0700) != 0)
    return unpack_error("creating the directory", name);
  UniqueFd fd = open_subdirectory(parent, name);
  if (!fd || (whiteout && !add_flag(root(), fd.get(), kOpaqueFlag))) {
    return unpack_error("creating the directory", name);
  }
  return fd;
}

Result<UniqueFd> Extractor::open_directory(const std::string& path, bool create) const {
  UniqueFd at = open_subdirectory(root_.get(), ".");
  for (const auto& name : split_nonempty<std::string>(path, "/")) {
    UniqueFd next = open_subdirectory(at.get(), name);
    if (!next && !create) return unpack_error("opening the directory", path);
    if (!next) {
      SKIFF_TRY(next, make_subdirectory(at.get(), name));
      ::fchmod(next.get(), 0755);
      if (!add_flag(root(), next.get(), kImplicitFlag))
        return unpack_error("marking a parent", path);
    }
    at = std::move(next);
  }
  return at;
}

Result<Extractor::Entry> Extractor::open_parent(const std::string& path) {
  auto [parent, name] = split_path(path);
  if (parent_path_ != parent) {
    parent_path_.reset();
    SKIFF_TRY(resolved_parent_, resolve(parent));
    SKIFF_TRY(parent_, open_directory(resolved_parent_, true));
    parent_path_ = std::move(parent);
  }
  return Entry{parent_.get(), std::move(name)};
}

Result<Extractor::Entry> Extractor::replace(const std::string& path) {
  SKIFF_TRY(Entry at, open_parent(path));
  if (remove_entry(at.directory, at.name)) {
    parent_path_.reset();
  } else if (errno != ENOENT) {
    return unpack_error("replacing it", path);
  }
  return at;
}

Result<void> Extractor::add_directory(const std::string& path, const FileMeta& meta) {
  SKIFF_TRY(const Entry at, open_parent(path));
  const struct stat old = entry_status(at.directory, at.name);
  if (S_ISDIR(old.st_mode)) {
    clear_layer_flag(open_subdirectory(at.directory, at.name).get(), kImplicitFlag);
  } else {
    // `at` stays valid, since replace() finds the parent in the cache of open_parent().
    if (old.st_mode != 0 && !is_whiteout(old)) SKIFF_CHECK(replace(path));
    SKIFF_CHECK(make_subdirectory(at.directory, at.name));
  }
  directories_.push_back({resolved_parent_ + "/" + at.name, meta.mode & 07777U, meta.modified});
  return set_meta(root_, at.directory, at.name, S_IFDIR, meta);
}

Result<void> Extractor::add_file(const std::string& path, const FileMeta& meta,
                                 const std::function<Result<void>(int)>& write) {
  SKIFF_TRY(const Entry at, open_parent(path));
  const auto create = [&] {
    return ::openat(at.directory, at.name.c_str(),
                    O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
  };
  UniqueFd fd(create());
  if (!fd && errno == EEXIST) {
    SKIFF_CHECK(replace(path));  // `at` stays valid, as in add_directory()
    fd.reset(create());
  }
  if (!fd) return unpack_error("creating it", path);
  SKIFF_CHECK(write(fd.get()));
  SKIFF_CHECK(set_meta(root_, at.directory, at.name, S_IFREG, meta, fd.get()));
  if (::close(fd.release()) != 0) return unpack_error("closing it", path);
  return {};
}

Result<void> Extractor::add_symlink(const std::string& path, const std::string& target,
                                    const FileMeta& meta) {
  SKIFF_TRY(const Entry at, replace(path));
  if (::symlinkat(target.c_str(), at.directory, at.name.c_str()) != 0) {
    return unpack_error("creating the link", path);
  }
  parent_path_.reset();
  return set_meta(root_, at.directory, at.name, S_IFLNK, meta);
}

Result<void> Extractor::add_hard_link(const std::string& path, const std::string& target,
                                      const FileMeta& meta) {
  if (target.empty()) return Error{Code::invalid, "unsafe hard link in the image"};
  if (path == target) return {};
  const auto [parent, name] = split_path(target);
  SKIFF_TRY(const std::string resolved, resolve(parent));
  const auto from = open_directory(resolved, false);
  const struct stat st = entry_status(from ? from->get() : -1, name);
  if (from && st.st_mode == 0 && entry_status(from->get(), whiteout_marker(name)).st_size > 0) {
    // The target is itself a link to a lower layer.
    SKIFF_TRY(const Entry at, replace(path));
    if (add_link_marker(root(), from->get(), whiteout_marker(name), at.directory, at.name))
      return {};
    return unpack_error("linking to " + target, path);
  }
  if (st.st_mode == 0 && trim(resolved, "/") == parent) return add_lower_link(path, target);
  if (st.st_mode == 0 || is_whiteout(st) || is_marker(name, st)) {
    return errno_error(ENOENT, fmt::format("failed to unpack {}: linking to {}", path, target));
  }
  SKIFF_TRY(const Entry at, replace(path));
  if (::linkat(from->get(), name.c_str(), at.directory, at.name.c_str(), 0) != 0) {
    return unpack_error("linking to " + target, path);
  }
  if (S_ISLNK(st.st_mode)) parent_path_.reset();
  return set_meta(root_, at.directory, at.name, st.st_mode, meta);
}

Result<void> Extractor::add_lower_link(const std::string& path, const std::string& target) {
  if (!add_flag(root(), root(), kLowerLinkFlag)) return unpack_error("linking to " + target, path);
  bool is_flagged = false;
  SKIFF_CHECK(add_file(path, {}, [&](int fd) {
    is_flagged = set_layer_flag(fd, kLowerLinkFlag);
    return files::write_all(fd, target, path);
  }));
  if (is_flagged) return {};
  SKIFF_TRY(const Entry at, open_parent(path));
  if (add_link_marker(root(), at.directory, at.name, at.directory, at.name) &&
      ::unlinkat(at.directory, at.name.c_str(), 0) == 0) {
    return {};
  }
  return unpack_error("linking to " + target, path);
}

Result<void> Extractor::link_outside(const std::string& path, const std::string& source) {
  SKIFF_TRY(const Entry at, replace(path));
  if (::linkat(AT_FDCWD, source.c_str(), at.directory, at.name.c_str(), 0) != 0) {
    return unpack_error("creating the hard link", path);
  }
  return {};
}

Result<void> Extractor::add_fifo(const std::string& path, const FileMeta& meta) {
  SKIFF_TRY(const Entry at, replace(path));
  if (::mknodat(at.directory, at.name.c_str(), S_IFIFO, 0) != 0) {
    return unpack_error("creating the pipe", path);
  }
  return set_meta(root_, at.directory, at.name, S_IFIFO, meta);
}

Result<void> Extractor::add_device(const std::string& path, dev_t device, const FileMeta& meta) {
  SKIFF_TRY(const Entry at, replace(path));
  if (std::ranges::count(harmless_devices(), device) == 0) return {};
  if (::mknodat(at.directory, at.name.c_str(), S_IFCHR, device) == 0) {
    return set_meta(root_, at.directory, at.name, S_IFCHR, meta);
  }
  if (errno == EPERM) return {};
  return unpack_error("creating the device", path);
}

Result<void> Extractor::add_whiteout(const std::string& path) {
  SKIFF_TRY(const Entry at, open_parent(path));
  // If the layer also adds this name, the new entry stays and hides the lower layers.
  const mode_t added = entry_status(at.directory, at.name).st_mode;
  if (S_ISDIR(added)) return make_opaque(path);
  if (added == 0 && ::mknodat(at.directory, at.name.c_str(), S_IFCHR, 0) != 0 &&
      !add_marker(root(), at.directory, whiteout_marker(at.name))) {
    return unpack_error("creating the whiteout", path);
  }
  return {};
}

Result<void> Extractor::make_opaque(const std::string& directory) {
  SKIFF_TRY(const std::string resolved, resolve(directory));
  SKIFF_TRY(const UniqueFd fd, open_directory(resolved, true));
  if (!add_flag(root(), fd.get(), kOpaqueFlag)) return unpack_error("marking it opaque", directory);
  return {};
}

Result<void> Extractor::finish() {
  std::ranges::stable_sort(directories_, std::greater<>(),
                           [](const Directory& d) { return d.path.size(); });
  for (const Directory& directory : directories_) {
    const auto fd = open_directory(directory.path, false);
    if (!fd) continue;  // a later entry replaced it
    const timespec times[2] = {directory.modified, directory.modified};
    if (::futimens(fd->get(), times) != 0 ||
        (::geteuid() != 0 && ::fchmod(fd->get(), directory.mode) != 0)) {
      return unpack_error("setting the mode and times", directory.path);
    }
  }
  directories_.clear();
  return {};
}

}  // namespace skiff::runtime

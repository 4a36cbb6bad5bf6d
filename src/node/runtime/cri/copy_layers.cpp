// An image without overlayfs: a copy of the merged view of its layers.
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <map>
#include <set>

#include "cri/files.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/tree_copy.hpp"
#include "skiff/node/runtime/layers.hpp"

namespace skiff::runtime {
namespace {

Error copy_error(const std::string& path) {
  const int number = errno;
  return errno_error(number, "failed to copy " + path);
}

Result<void> copy_file(const std::string& from, const std::string& to, const struct stat& st) {
  UniqueFd in(::open(from.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  UniqueFd out(::open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, st.st_mode & 0777U));
  if (!in || !out) return copy_error(from);
  return sys::copy_content(in.get(), out.get(), {.path = to, .size = st.st_size});
}

Result<void> copy_metadata(const std::string& from, const std::string& to, const struct stat& st) {
  struct stat created {};
  // A file system that refuses to change owners has refused to set those of the layer too.
  if (::lstat(to.c_str(), &created) != 0 ||
      ((created.st_uid != st.st_uid || created.st_gid != st.st_gid) &&
       ::lchown(to.c_str(), st.st_uid, st.st_gid) != 0)) {
    return copy_error(to);
  }
  if (!S_ISLNK(st.st_mode) && ::chmod(to.c_str(), st.st_mode & 07777U) != 0) return copy_error(to);
  for (const auto& [name, value] : image_xattrs(from)) {
    ::lsetxattr(to.c_str(), name.c_str(), value.data(), value.size(), 0);
  }
  const timespec times[2] = {st.st_atim, st.st_mtim};
  if (::utimensat(AT_FDCWD, to.c_str(), times, AT_SYMLINK_NOFOLLOW) != 0) return copy_error(to);
  return {};
}

class ImageCopier {
 public:
  explicit ImageCopier(std::string target) : target_(std::move(target)) {}

  Result<void> copy(const MergedEntry& entry) {
    if (entry.type == 0 || entry.sources.empty()) return {};
    const std::string& from = entry.sources.back();
    const std::string to = target_ + entry.path;
    struct stat st {};
    if (::lstat(from.c_str(), &st) != 0) return copy_error(from);
    if (S_ISDIR(st.st_mode)) {
      SKIFF_CHECK(make_directories(to, 0700));
      SKIFF_CHECK(copy_children(entry));
    } else if (S_ISREG(st.st_mode)) {
      if (link_to_earlier_copy(st, to)) return {};
      SKIFF_CHECK(copy_file(from, to, st));
    } else if (S_ISLNK(st.st_mode)) {
      const auto link_target = links_in(AT_FDCWD, "")(from);
      if (!link_target || ::symlink(link_target->c_str(), to.c_str()) != 0) return copy_error(from);
    } else if (::mknod(to.c_str(), st.st_mode, st.st_rdev) != 0) {
      // As the extractor does, skip the devices that this process may not create.
      return S_ISCHR(st.st_mode) && errno == EPERM ? Result<void>() : copy_error(from);
    }
    return copy_metadata(from, to, st);
  }

 private:
  Result<void> copy_children(const MergedEntry& directory) {
    std::set<std::string> names;
    for (const std::string& source : directory.sources) {
      SKIFF_TRY(const std::vector<std::string> listed, files::list(source));
      names.insert(listed.begin(), listed.end());
    }
    for (const std::string& name : names) SKIFF_CHECK(copy(directory.child(name)));
    return {};
  }

  // Images such as busybox have hundreds of hard links to one program.
  bool link_to_earlier_copy(const struct stat& st, const std::string& to) {
    if (st.st_nlink < 2) return false;
    const auto [first, is_first] = copies_.try_emplace({st.st_dev, st.st_ino}, to);
    return !is_first && ::link(first->second.c_str(), to.c_str()) == 0;
  }

  std::string target_;
  std::map<std::pair<dev_t, ino_t>, std::string> copies_;
};

}  // namespace

Result<void> copy_layers(const std::vector<std::string>& lower_dirs, const std::string& target) {
  SKIFF_CHECK(make_directories(target));
  return ImageCopier(target).copy(MergedEntry::root(lower_dirs));
}

Result<void> mount_layers(const std::vector<std::string>& layers, const std::string& path) {
  const bool is_native = !has_marker_files(layers);
  if (is_native && layers.size() > 1 && sys::mount_read_only_overlay(layers, path)) return {};
  const bool needs_copy = !is_native || layers.size() != 1;
  if (needs_copy) {
    SKIFF_CHECK(remove_all(path));  // an interrupted copy
    SKIFF_CHECK(copy_layers(layers, path));
  }
  const std::string& source = needs_copy ? path : layers.front();
  if (::mount(source.c_str(), path.c_str(), nullptr, MS_BIND, nullptr) == 0) return {};
  return errno_error(errno, "failed to mount an image on " + path);
}

}  // namespace skiff::runtime

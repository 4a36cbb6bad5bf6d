// A container's root without overlayfs: every layer copied, bottom up.
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>

#include "cri/files.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::runtime {
namespace {

Error copy_error(const std::string& path) { return errno_error(errno, "failed to copy " + path); }

Result<void> copy_file(const std::string& from, const std::string& to, const struct stat& st) {
  UniqueFd in(::open(from.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  UniqueFd out(::open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, st.st_mode & 0777U));
  if (!in || !out) return copy_error(from);
  return sys::copy_content(in.get(), out.get(), {.path = to, .size = st.st_size});
}

Result<void> copy_entry(const std::string& from, const std::string& to);

Result<void> copy_directory(const std::string& from, const std::string& to) {
  std::vector<std::string> names;
  if (const int r = sys::real_system().list_directory(from.c_str(), names); r < 0)
    return errno_error(-r, "failed to copy " + from);
  for (const std::string& name : names) SKIFF_CHECK(copy_entry(from + "/" + name, to + "/" + name));
  return {};
}

Result<void> copy_entry(const std::string& from, const std::string& to) {
  struct stat st;
  if (::lstat(from.c_str(), &st) != 0) return copy_error(from);
  if (is_whiteout(st)) return remove_all(to);
  struct stat old;
  bool exists = ::lstat(to.c_str(), &old) == 0;
  bool merge =
      exists && S_ISDIR(old.st_mode) && S_ISDIR(st.st_mode) && !has_layer_flag(from, kOpaqueFlag);
  if (exists && !merge) SKIFF_CHECK(remove_all(to));
  if (S_ISDIR(st.st_mode)) {
    if (!merge && ::mkdir(to.c_str(), 0700) != 0) return copy_error(to);
    SKIFF_CHECK(copy_directory(from, to));
  } else if (S_ISREG(st.st_mode)) {
    SKIFF_CHECK(copy_file(from, to, st));
  } else if (S_ISLNK(st.st_mode)) {
    std::string target;
    int r = sys::real_system().read_link(AT_FDCWD, from.c_str(), target);
    if (r < 0 || ::symlink(target.c_str(), to.c_str()) != 0) return copy_error(from);
  } else if (::mknod(to.c_str(), st.st_mode, st.st_rdev) != 0) {
    return copy_error(from);
  }
  if (::lchown(to.c_str(), st.st_uid, st.st_gid) != 0) return copy_error(to);
  if (!S_ISLNK(st.st_mode) && ::chmod(to.c_str(), st.st_mode & 07777U) != 0) return copy_error(to);
  for (const auto& [name, value] : image_xattrs(from)) {
    ::lsetxattr(to.c_str(), name.c_str(), value.data(), value.size(), 0);
  }
  const timespec times[2] = {st.st_atim, st.st_mtim};
  if (::utimensat(AT_FDCWD, to.c_str(), times, AT_SYMLINK_NOFOLLOW) != 0) return copy_error(to);
  return {};
}

}  // namespace

Result<void> copy_layers(const std::vector<std::string>& lower_dirs, const std::string& target) {
  SKIFF_CHECK(make_directories(target));
  for (const auto& layer : lower_dirs) {
    SKIFF_CHECK(copy_directory(layer, target));
    struct stat st;
    if (::stat(layer.c_str(), &st) == 0 && (::chown(target.c_str(), st.st_uid, st.st_gid) != 0 ||
                                            ::chmod(target.c_str(), st.st_mode & 07777U) != 0)) {
      return copy_error(target);
    }
  }
  return {};
}

}  // namespace skiff::runtime

#include "skiff/lib/linux/file_system.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "run_in_child.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

using Shortcoming = std::optional<std::string>;

constexpr const char* kProbeProgram = "program";
constexpr uid_t kProbeUser = 1;

std::string with_errno(std::string_view what, int number) {
  return fmt::format("{}: {}", what, error_text(number));
}

std::string nearest_existing(const std::string& directory) {
  std::error_code ignored;
  std::filesystem::path path = std::filesystem::absolute(directory, ignored);
  while (path.has_relative_path() && ::access(path.c_str(), F_OK) != 0 && errno == ENOENT)
    path = path.parent_path();
  return path;
}

std::uint64_t mount_id_of(const std::string& path) {
  struct statx status {};
  return ::statx(AT_FDCWD, path.c_str(), 0, STATX_MNT_ID, &status) == 0 ? status.stx_mnt_id : 0;
}

std::string file_system_type(const std::string& path) {
  const std::uint64_t id = mount_id_of(path);
  const auto table = files::read("/proc/self/mountinfo", 8U << 20U);
  for (const MountEntry& entry : parse_mountinfo(table ? *table : "")) {
    if (std::cmp_equal(entry.id, id)) return entry.type;
  }
  return "an unknown file system";
}

// Runs `attempt` in `directory`, in a child with a mount namespace of its own. Returns an errno.
template <class F>
int try_with_private_mounts(const std::string& directory, F attempt) {
  return run_in_child([&] {
    const bool ok = ::unshare(CLONE_NEWNS) == 0 &&
                    ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                    ::chdir(directory.c_str()) == 0 && attempt();
    return ok ? 0 : errno;
  });
}

// Some file systems accept the mount, and fail only when a container replaces a directory of its
// image. That needs whiteouts and overlayfs' attributes, as layers do.
Shortcoming try_overlay(const std::string& directory) {
  const std::string options = overlay_options({"lower"}, "upper", "work") + ",volatile";
  const int error = try_with_private_mounts(directory, [&] {
    for (const char* path : {"lower", "lower/a", "lower/a/b", "upper", "work", "root"}) {
      if (::mkdir(path, 0755) != 0) return false;
    }
    return ::mount("overlay", "root", "overlay", 0, options.c_str()) == 0 &&
           ::rmdir("root/a/b") == 0 && ::rmdir("root/a") == 0 && ::mkdir("root/a", 0755) == 0 &&
           ::mkdir("root/a/b", 0755) == 0;
  });
  if (error == 0) return {};
  if (error == ENODEV) return "the kernel has no overlayfs";
  return with_errno("overlayfs cannot write to it", error);
}

// As a container whose root is a copy would. Only the host's root can lift noexec.
int try_execution(const std::string& directory, std::optional<uid_t> user = {}) {
  return try_with_private_mounts(directory, [&] {
    const char* root = directory.c_str();
    if (::mount(root, root, nullptr, MS_BIND, nullptr) != 0 || ::chdir(root) != 0) return false;
    ::mount(nullptr, root, nullptr, MS_REMOUNT | MS_BIND, nullptr);
    // The C library's function would wait for the parent's other threads.
    return (!user || ::syscall(SYS_setresuid, *user, *user, *user) == 0) &&
           ::access(kProbeProgram, X_OK) == 0;
  });
}

Shortcoming try_copied_root(const std::string& directory) {
  if (try_execution(directory) != EACCES) return {};
  struct statvfs status {};
  if (::statvfs(directory.c_str(), &status) == 0 && (status.f_flag & ST_NOEXEC) != 0)
    return "it is mounted noexec, and overlayfs cannot be used on it";
  return "it does not let programs run";
}

Shortcoming try_essentials(int directory) {
  const UniqueFd file(::openat(directory, kProbeProgram, O_CREAT | O_WRONLY | O_CLOEXEC, 0755));
  if (!file) return with_errno("no file can be created", errno);
  if (::symlinkat(kProbeProgram, directory, "symlink") != 0)
    return with_errno("it has no symbolic links", errno);
  if (::fchmod(file.get(), 0755) != 0 || ::fchmod(directory, 0755) != 0)
    return with_errno("it cannot store file modes", errno);
  return {};
}

Shortcoming try_fidelity(int directory) {
  struct stat status {};
  if (::fstatat(directory, "PROGRAM", &status, 0) == 0) return "it ignores the case of file names";
  if (::linkat(directory, kProbeProgram, directory, "link", 0) != 0)
    return with_errno("it has no hard links", errno);
  constexpr mode_t kMode = 0705;
  if (::fchmodat(directory, "link", kMode, 0) != 0 ||
      ::fstatat(directory, "link", &status, 0) != 0 || (status.st_mode & 0777U) != kMode) {
    return "it does not keep file modes";
  }
  if (::geteuid() != 0) return {};
  if (::fchownat(directory, "link", kProbeUser, kProbeUser, 0) != 0) {
    if (errno == EINVAL) return {};  // the user namespace has no second user
    return with_errno("it cannot give files to other users", errno);
  }
  if (::fstatat(directory, "link", &status, 0) == 0 && status.st_uid == kProbeUser) return {};
  return "it does not keep the owners of files";
}

}  // namespace

std::string FileSystemSupport::describe(const std::string& cause) const {
  return fmt::format("{} is on {}: {}", directory, type, cause);
}

FileSystemSupport probe_file_system(const std::string& directory) {
  const std::string existing = nearest_existing(directory);
  FileSystemSupport out{directory, file_system_type(existing)};
  std::string probe = existing + "/.skiff-probe-XXXXXX";
  if (::mkdtemp(probe.data()) == nullptr) {
    out.unusable = out.no_overlay = with_errno("no directory can be created in " + existing, errno);
    return out;
  }
  const ScopeExit remove([&] { (void)remove_tree(probe); });
  const UniqueFd fd(::open(probe.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  out.unusable = try_essentials(fd.get());
  out.no_overlay = try_overlay(probe);
  if (!out.unusable && out.no_overlay) out.unusable = try_copied_root(probe);
  if (out.unusable) return out;
  out.incomplete = try_fidelity(fd.get());
  if (!out.incomplete && out.no_overlay && try_execution(probe, kProbeUser) == EACCES)
    out.incomplete = "only the user who mounted it has access (FUSE without allow_other)";
  return out;
}

std::vector<FileSystemSupport> probe_file_systems(const std::string& containers,
                                                  const std::string& layers) {
  std::vector<FileSystemSupport> out = {probe_file_system(containers)};
  if (mount_id_of(nearest_existing(containers)) != mount_id_of(nearest_existing(layers)))
    out.push_back(probe_file_system(layers));
  return out;
}

}  // namespace skiff::sys

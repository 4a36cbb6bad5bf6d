// The steps that build a container's file system.
//
// The pod's author controls the image and the volumes, and can change a shared volume while these
// steps run. So each path is resolved once, then checked and used through its descriptor. Masks
// rely on two rules: kernel file systems are never mounted through a symbolic link, and no volume
// may cover the root or /proc.
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <sched.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "shim/step_runner.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"

namespace skiff::runtime::shim {
namespace {

// From <sys/mount.h>, which clashes with <linux/mount.h>.
constexpr unsigned long ms_rdonly = 1, ms_remount = 32, ms_bind = 4096;
constexpr int mnt_detach = 2;
constexpr int max_links = 40;

sys::MountAttributes attributes(std::uint64_t flags) {
  sys::MountAttributes out;
  out.recursive = (flags & bind_recursive_read_only) != 0;
  out.read_only = out.recursive || (flags & bind_read_only) != 0;
  out.no_suid = (flags & bind_nosuid) != 0;
  out.no_dev = (flags & bind_nodev) != 0;
  out.no_exec = (flags & bind_noexec) != 0;
  if (flags & bind_private) out.propagation = sys::MountAttributes::Propagation::none;
  if (flags & bind_slave) out.propagation = sys::MountAttributes::Propagation::slave;
  return out;
}

bool is_procfs(int fd) {
  struct statfs fs {};
  return ::fstatfs(fd, &fs) == 0 && fs.f_type == PROC_SUPER_MAGIC;
}

bool is_null_device(int fd) {
  struct stat st {};
  return ::fstat(fd, &st) == 0 && S_ISCHR(st.st_mode) && st.st_rdev == makedev(1, 3);
}

int stat_mount(int at, const char* path, struct statx& out) {
  const int flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW;
  return ::statx(at, path, flags, STATX_MNT_ID, &out) == 0 ? 0 : -errno;
}

}  // namespace

int StepRunner::apply_mount(Step step, StepFields& f) {
  switch (step) {
    case Step::propagation: {
      const char* path = f.text();
      return system_.mount(nullptr, path, nullptr, f.number(), nullptr);
    }
    case Step::open_bind:
      return open_bind(f);
    case Step::root_overlay: {
      const char* target = f.text();
      return system_.mount("overlay", target, "overlay", 0, f.text());
    }
    case Step::root_layers:
      return root_layers(f);
    case Step::root_directory:
      return root_directory(f.text());
    case Step::pivot:
      return pivot(f.text());
    case Step::change_root:
      return change_root(f.text());
    case Step::await_hooks:
      return await_hooks();
    case Step::mount:
      return mount_at(f);
    case Step::attach_bind:
      return attach_bind(f, Links::follow);
    case Step::attach_nested_bind:
      return attach_nested_bind(f);
    case Step::node:
      return make_node(f);
    case Step::symlink:
      return make_symlink(f);
    case Step::mask:
      return mask(f.text());
    case Step::read_only_path:
      return read_only_path(f.text());
    case Step::read_only_root:
      return sys::remount_read_only(system_, "/");
    case Step::make_directory: {
      const char* path = f.text();
      int r = system_.make_directory(path, static_cast<mode_t>(f.number()));
      return r == -EEXIST ? 0 : r;
    }
    default:
      return -ENOSYS;
  }
}

int StepRunner::resolve(const char* path, Links links) {
  const std::uint64_t resolve_flags =
      links == Links::follow ? RESOLVE_NO_MAGICLINKS : RESOLVE_NO_SYMLINKS;
  const int fd = system_.open_at(AT_FDCWD, path, O_PATH, 0, RESOLVE_IN_ROOT | resolve_flags);
  if (fd == -ELOOP && links == Links::reject) {
    error_ = std::string("failed to open ") + path + ": the path must not contain a symbolic link";
  }
  return fd;
}

int StepRunner::open_or_create(const std::string& path, bool directory, Links links, int depth) {
  int fd = resolve(path.c_str(), links);
  if (fd != -ENOENT) return fd;
  if (depth > max_links) return -ELOOP;
  std::string trimmed = path;
  while (trimmed.size() > 1 && trimmed.back() == '/') trimmed.pop_back();
  auto slash = trimmed.rfind('/');
  std::string parent = slash == 0 || slash == std::string::npos ? "/" : trimmed.substr(0, slash);
  std::string name = slash == std::string::npos ? trimmed : trimmed.substr(slash + 1);
  int parent_fd = open_or_create(parent, true, links, depth + 1);
  if (parent_fd < 0) return parent_fd;
  // O_PATH descriptors serve as directories for the *at calls.
  int r = directory
              ? system_.make_directory_at(parent_fd, name.c_str(), 0755)
              : system_.open_at(parent_fd, name.c_str(), O_CREAT | O_EXCL | O_WRONLY, 0644, 0);
  if (r > 0) system_.close(r);
  std::string link;
  if (r == -EEXIST && links == Links::follow &&
      system_.read_link(parent_fd, name.c_str(), link) == 0) {
    // Create the target of a dangling symlink.
    system_.close(parent_fd);
    int created = open_or_create(link.starts_with('/') ? link : parent + "/" + link, directory,
                                 links, depth + 1);
    return created;
  }
  system_.close(parent_fd);
  if (r < 0 && r != -EEXIST) return r;
  return resolve(path.c_str(), links);
}

int StepRunner::open_bind(StepFields& f) {
  std::size_t slot = f.number();
  const char* source = f.text();
  std::uint64_t flags = f.number();
  if (!f.ok() || slot >= slots_.size()) return -EBADMSG;
  std::uint64_t resolve_flags = flags & bind_no_symlinks ? RESOLVE_NO_SYMLINKS : 0;
  int fd = system_.open_at(AT_FDCWD, source, O_PATH, 0, resolve_flags);
  if (fd == -ENOENT && (flags & bind_optional)) return 0;
  if (fd < 0) return fd;
  const unsigned recurse = flags & bind_recursive ? AT_RECURSIVE : 0U;
  UniqueFd tree(system_.open_tree(fd, "", OPEN_TREE_CLONE | AT_EMPTY_PATH | recurse));
  system_.close(fd);
  if (!tree) return tree.get();
  const int r = sys::set_detached_attributes(system_, tree, attributes(flags));
  if (r == -ENOSYS) {
    error_ = "recursiveReadOnly needs Linux 5.12 or later; use IfPossible, or upgrade the kernel";
  }
  slots_[slot] = tree.release();
  return r;
}

int StepRunner::root_layers(StepFields& f) {
  const char* target = f.text();
  const char* upper = f.text();
  const char* work = f.text();
  const std::vector<std::string> lower = f.texts();
  const char* label = f.text();
  if (!f.ok()) return -EBADMSG;
  int r = system_.mount_overlay(lower, upper, work, label, target);
  if (r == -E2BIG) {
    error_ = fmt::format(
        "failed to mount the root file system: the image has too many layers ({}) for this kernel; "
        "use Linux 6.8 or later",
        lower.size());
  }
  return r;
}

int StepRunner::root_directory(const char* path) {
  int tree = system_.open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | AT_RECURSIVE);
  if (tree < 0) return tree;
  int r = system_.move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH);
  system_.close(tree);
  // Like an overlay, the copy does not inherit noexec, nosuid and nodev from the data directory.
  // A user namespace cannot lift them.
  if (r >= 0) system_.mount(nullptr, path, nullptr, ms_remount | ms_bind, nullptr);
  return r;
}

int StepRunner::pivot(const char* path) {
  int r = system_.change_directory(path);
  // pivot_root(".", ".") stacks the old root on top of the new one, so it can be unmounted.
  if (r >= 0) r = system_.pivot_root(".", ".");
  if (r >= 0) r = system_.unmount(".", mnt_detach);
  if (r >= 0) r = system_.change_directory("/");
  return r;
}

int StepRunner::mount_at(StepFields& f) {
  const char* source = f.text();
  std::string target = f.text();
  const char* type = f.text();
  auto flags = f.number();
  const char* data = f.text();
  if (!f.ok()) return -EBADMSG;
  const UniqueFd fd(open_or_create(target, true, Links::reject));
  if (!fd) return fd.get();
  // A new procfs would show the PID namespace of this process.
  if (procfs_ >= 0 && std::string_view(type) == "proc") return attach(procfs_, fd.get());
  // On ".", so that the target is the directory just resolved and no other.
  int r = system_.change_directory(fd.get());
  if (r >= 0) r = system_.mount(source, ".", type, flags, *data ? data : nullptr);
  int chdir_result = system_.change_directory("/");
  return r < 0 ? r : chdir_result;
}

int StepRunner::check_bind(int source, int target, const std::string& path) {
  const auto refuse = [&](const char* cause) {
    error_ = "failed to mount a volume at " + path + ": " + cause + "; use another mount path";
    return -EPERM;
  };
  struct statx found {};
  struct statx other {};
  if (int r = stat_mount(target, "", found); r < 0) return r;
  if (int r = stat_mount(AT_FDCWD, "/", other); r < 0) return r;
  if (found.stx_mnt_id == other.stx_mnt_id && (found.stx_attributes & STATX_ATTR_MOUNT_ROOT)) {
    return refuse("it would cover the root directory");
  }
  if (path == "/proc") return is_procfs(source) ? 0 : refuse("it would cover /proc");
  if (!is_procfs(target) || std::ranges::count(replaceable_proc_files, path) != 0) return 0;
  // Another procfs, such as the host's below /host, is not protected.
  if (int r = stat_mount(AT_FDCWD, "/proc", other); r < 0) return r;
  return found.stx_mnt_id == other.stx_mnt_id ? refuse("it is inside /proc") : 0;
}

int StepRunner::attach_bind(StepFields& f, Links links) {
  std::size_t slot = f.number();
  std::string target = f.text();
  if (!f.ok() || slot >= slots_.size()) return -EBADMSG;
  if (slots_[slot] < 0) return 0;  // optional and missing
  int directory = system_.is_directory(slots_[slot]);
  if (directory < 0) return directory;
  int fd = open_or_create(target, directory == 1, links);
  if (fd < 0) return fd;
  int r = links == Links::follow ? check_bind(slots_[slot], fd, target) : 0;
  if (r >= 0) r = attach(slots_[slot], fd);
  if (r == -ENOTDIR) {
    error_ = "failed to mount at " + target +
             ": not a directory: are you trying to mount a directory onto a file (or vice-versa)? "
             "Check if the specified host path exists and is the expected type";
  }
  system_.close(fd);
  system_.close(slots_[slot]);
  slots_[slot] = -1;
  return r;
}

// Targets are resolved with the working directory as their root.
int StepRunner::attach_nested_bind(StepFields& f) {
  StepFields bind = f;
  f.number();
  f.text();
  int r = system_.change_directory(f.text());
  if (r >= 0) r = attach_bind(bind, Links::reject);
  const int chdir_result = system_.change_directory("/");
  return r < 0 ? r : chdir_result;
}

// Returns a detached copy of the mount at /proc in another mount namespace, without its masks.
int StepRunner::clone_procfs(const std::string& mount_namespace) {
  constexpr ino_t procfs_root_inode = 1;
  const UniqueFd own(system_.open_at(AT_FDCWD, "/proc/self/ns/mnt", O_RDONLY, 0, 0));
  if (int r = join_namespace(mount_namespace.c_str(), CLONE_NEWNS); r < 0) return r;
  const UniqueFd proc(resolve("/proc", Links::reject));
  struct stat st {};
  int tree = -ENOENT;
  if (is_procfs(proc.get()) && ::fstat(proc.get(), &st) == 0 && st.st_ino == procfs_root_inode) {
    tree = system_.open_tree(proc.get(), "", OPEN_TREE_CLONE | AT_EMPTY_PATH);
  } else {
    error_ = "failed to join the PID namespace: its container has no procfs at /proc";
  }
  if (int r = system_.setns(own.get(), CLONE_NEWNS); r < 0) return r;
  if (tree < 0) return tree;
  UniqueFd copy(tree);
  const int r = sys::set_detached_attributes(
      system_, copy, attributes(bind_nosuid | bind_nodev | bind_noexec | bind_private));
  return r < 0 ? r : copy.release();
}

// Through a descriptor from a writable mount, a container could change the device's owner and mode.
bool StepRunner::protect_null_streams() {
  UniqueFd null;
  for (int fd = 0; fd <= STDERR_FILENO; ++fd) {
    if (!is_null_device(fd)) continue;
    if (!null) {
      UniqueFd tree(system_.open_tree(AT_FDCWD, "/dev/null", OPEN_TREE_CLONE));
      if (tree && sys::set_detached_attributes(system_, tree, attributes(bind_read_only)) >= 0) {
        const std::string path = fmt::format("/proc/self/fd/{}", tree.get());
        null = UniqueFd(system_.open_at(AT_FDCWD, path.c_str(), O_RDWR, 0, 0));
      }
    }
    if (::dup2(null.get(), fd) < 0) {
      error_ = "failed to open /dev/null on a read-only mount";
      return false;
    }
  }
  return true;
}

int StepRunner::make_node(StepFields& f) {
  std::string path = f.text();
  auto mode = static_cast<mode_t>(f.number());
  auto major_number = static_cast<unsigned>(f.number());
  auto minor_number = static_cast<unsigned>(f.number());
  auto uid = static_cast<uid_t>(f.number());
  auto gid = static_cast<gid_t>(f.number());
  if (!f.ok()) return -EBADMSG;
  auto slash = path.rfind('/');
  int parent_fd = open_or_create(path.substr(0, slash), true);
  if (parent_fd < 0) return parent_fd;
  std::string name = path.substr(slash + 1);
  int r = system_.make_node(parent_fd, name.c_str(), mode, makedev(major_number, minor_number));
  // A device must not belong to the root of a user namespace, who could then open the host's disks.
  if (r >= 0 && (uid != 0 || gid != 0 || userns_fd_ >= 0)) {
    r = system_.change_owner(parent_fd, name.c_str(), uid, gid, AT_SYMLINK_NOFOLLOW);
  }
  system_.close(parent_fd);
  return r == -EEXIST ? 0 : r;
}

int StepRunner::make_symlink(StepFields& f) {
  const char* target = f.text();
  std::string path = f.text();
  auto slash = path.rfind('/');
  int parent_fd = open_or_create(path.substr(0, slash), true);
  if (parent_fd < 0) return parent_fd;
  int r = system_.make_symlink(target, parent_fd, path.c_str() + slash + 1);
  system_.close(parent_fd);
  return r == -EEXIST ? 0 : r;
}

int StepRunner::open_protected(const char* path) {
  constexpr std::string_view prefix = "/proc/";
  if (!std::string_view(path).starts_with(prefix)) return resolve(path, Links::reject);
  // Callers skip a missing entry, which is safe only if it is missing from the real procfs.
  const UniqueFd proc(resolve("/proc", Links::reject));
  if (!is_procfs(proc.get())) {
    error_ = std::string("failed to protect ") + path + ": /proc is not a procfs mount";
    return -EPERM;
  }
  return system_.open_at(proc.get(), path + prefix.size(), O_PATH, 0,
                         RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS);
}

int StepRunner::clone_null_device() {
  const UniqueFd fd(resolve("/dev/null", Links::reject));
  if (is_null_device(fd.get()))
    return system_.open_tree(fd.get(), "", OPEN_TREE_CLONE | AT_EMPTY_PATH);
  error_ =
      "failed to mask kernel files: /dev/null is not the null device; remove the volume that "
      "replaces it";
  return -ENODEV;
}

int StepRunner::mask(const char* path) {
  const UniqueFd fd(open_protected(path));
  if (!fd) return fd.get() == -ENOENT || fd.get() == -ENOTDIR ? 0 : fd.get();
  int r = system_.is_directory(fd.get());
  if (r == 0) return attach(UniqueFd(clone_null_device()).get(), fd.get());
  if (r >= 0) r = system_.change_directory(fd.get());
  if (r >= 0) r = system_.mount("tmpfs", ".", "tmpfs", ms_rdonly, nullptr);
  system_.change_directory("/");
  return r;
}

int StepRunner::read_only_path(const char* path) {
  const UniqueFd fd(open_protected(path));
  if (!fd) return fd.get() == -ENOENT || fd.get() == -ENOTDIR ? 0 : fd.get();
  const UniqueFd tree(
      system_.open_tree(fd.get(), "", OPEN_TREE_CLONE | AT_EMPTY_PATH | AT_RECURSIVE));
  if (!tree) return tree.get();
  int r = system_.mount_setattr(tree.get(), "", AT_EMPTY_PATH | AT_RECURSIVE,
                                {.attr_set = MOUNT_ATTR_RDONLY});
  const bool remount = r == -ENOSYS;
  if (r >= 0 || remount) r = attach(tree.get(), fd.get());
  // The path has no links, and leads through kernel file systems that nobody else can change.
  return r >= 0 && remount ? sys::remount_read_only(system_, path) : r;
}

int StepRunner::attach(int tree, int target) {
  if (tree < 0 || target < 0) return tree < 0 ? tree : target;
  return system_.move_mount(tree, "", target, "",
                            MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH);
}

}  // namespace skiff::runtime::shim

#include "skiff/lib/linux/mount_attributes.hpp"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>

namespace skiff::sys {
namespace {

unsigned long propagation_flag(const MountAttributes& attributes) {
  if (attributes.propagation == MountAttributes::Propagation::unchanged) return 0;
  return attributes.propagation == MountAttributes::Propagation::slave ? MS_SLAVE : MS_PRIVATE;
}

unsigned restriction_flags(const MountAttributes& attributes) {
  static_assert(MOUNT_ATTR_RDONLY == MS_RDONLY && MOUNT_ATTR_NOSUID == MS_NOSUID &&
                MOUNT_ATTR_NODEV == MS_NODEV && MOUNT_ATTR_NOEXEC == MS_NOEXEC);
  return (attributes.read_only ? MOUNT_ATTR_RDONLY : 0U) |
         (attributes.no_suid ? MOUNT_ATTR_NOSUID : 0U) |
         (attributes.no_dev ? MOUNT_ATTR_NODEV : 0U) |
         (attributes.no_exec ? MOUNT_ATTR_NOEXEC : 0U);
}

// A remount clears the restrictions that it does not repeat.
int remount_with(System& system, const char* path, unsigned long flags) {
  constexpr unsigned long kNoSymfollow = 0x2000;  // ST_NOSYMFOLLOW, which glibc 2.36 lacks
  struct statfs status {};
  if (::statfs(path, &status) != 0) return -errno;
  const auto present = static_cast<unsigned long>(status.f_flags);
  flags |= present & (ST_RDONLY | ST_NOSUID | ST_NODEV | ST_NOEXEC);  // the same bits as MS_*
  if (present & kNoSymfollow) flags |= MS_NOSYMFOLLOW;
  return system.mount(nullptr, path, nullptr, MS_REMOUNT | MS_BIND | flags, nullptr);
}

// Attaches the tree in the current, disposable mount namespace, changes it there and copies it.
int change_and_copy(System& system, UniqueFd& tree, const MountAttributes& attributes) {
  constexpr const char* kMountPoint = "/proc/tree";
  const int directory = system.is_directory(tree.get());
  int r = directory;
  if (r >= 0) r = system.mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr);
  if (r >= 0) r = system.mount("tmpfs", "/proc", "tmpfs", 0, nullptr);
  if (r < 0) return r;
  r = directory ? system.make_directory(kMountPoint, 0700)
                : system.make_node(AT_FDCWD, kMountPoint, S_IFREG | 0600, 0);
  if (r >= 0) r = system.move_mount(tree.get(), "", AT_FDCWD, kMountPoint, MOVE_MOUNT_F_EMPTY_PATH);
  if (const auto flag = propagation_flag(attributes); r >= 0 && flag != 0) {
    r = system.mount(nullptr, kMountPoint, nullptr, MS_REC | flag, nullptr);
  }
  if (const auto flags = restriction_flags(attributes); r >= 0 && flags != 0) {
    r = remount_with(system, kMountPoint, flags);
  }
  if (r >= 0) r = system.open_tree(AT_FDCWD, kMountPoint, OPEN_TREE_CLONE | AT_RECURSIVE);
  if (r < 0) return r;
  tree.reset(r);
  return 0;
}

// mount(2) changes only attached mounts. In the caller's namespace, attaching could propagate to
// the host, and unmounting the tree again could unmount its peers there.
int change_in_new_namespace(System& system, UniqueFd& tree, const MountAttributes& attributes) {
  const UniqueFd own(system.open_at(AT_FDCWD, "/proc/self/ns/mnt", O_RDONLY, 0, 0));
  const UniqueFd root(system.open_at(AT_FDCWD, "/", O_PATH, 0, 0));
  const UniqueFd directory(system.open_at(AT_FDCWD, "/proc/self/cwd", O_PATH, 0, 0));
  for (const int fd : {own.get(), root.get(), directory.get()}) {
    if (fd < 0) return fd;
  }
  if (const int r = system.unshare(CLONE_NEWNS); r < 0) return r;
  const int result = change_and_copy(system, tree, attributes);
  int r = system.setns(own.get(), CLONE_NEWNS);  // resets the root and the working directory
  if (r >= 0) r = system.change_directory(root.get());
  if (r >= 0 && ::chroot(".") != 0) r = -errno;
  if (r >= 0) r = system.change_directory(directory.get());
  return r < 0 ? r : result;
}

}  // namespace

int set_detached_attributes(System& system, UniqueFd& tree, const MountAttributes& attributes) {
  mount_attr propagation{};
  propagation.propagation = propagation_flag(attributes);
  mount_attr restrictions{};
  restrictions.attr_set = restriction_flags(attributes);
  int r = 0;
  if (propagation.propagation != 0) {
    r = system.mount_setattr(tree.get(), "", AT_EMPTY_PATH | AT_RECURSIVE, propagation);
  }
  if (r >= 0 && restrictions.attr_set != 0) {
    const unsigned recurse = attributes.recursive ? AT_RECURSIVE : 0U;
    r = system.mount_setattr(tree.get(), "", AT_EMPTY_PATH | recurse, restrictions);
  }
  if (r != -ENOSYS || attributes.recursive) return r;
  return change_in_new_namespace(system, tree, attributes);
}

int remount_read_only(System& system, const char* path) {
  return remount_with(system, path, MS_RDONLY);
}

}  // namespace skiff::sys

// The kernel locks the mounts that a new user namespace inherits, and their copies keep the locks
// (mount_namespaces(7)).
#include "nodes/locked_mount.hpp"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::localcluster {
namespace {

// Makes `result` a locked copy of `target`. Returns 0 or an errno.
int copy_in_user_namespace(const std::filesystem::path& target, int result) {
  sys::System& system = sys::real_system();
  // The new namespace has no right to walk through other users' directories.
  const bool is_directory = system.change_directory(target.c_str()) >= 0;
  int r = is_directory ? 0 : system.change_directory(target.parent_path().c_str());
  if (r >= 0) r = system.unshare(CLONE_NEWUSER | CLONE_NEWNS);
  if (r >= 0) {
    r = system.open_tree(AT_FDCWD, is_directory ? "" : target.filename().c_str(),
                         OPEN_TREE_CLONE | AT_RECURSIVE | AT_EMPTY_PATH);
  }
  if (r < 0) return -r;
  const UniqueFd copy(r);
  return ::dup3(copy.get(), result, O_CLOEXEC) < 0 ? errno : 0;
}

}  // namespace

Result<void> lock_mount(const std::string& target) {
  const std::string failure = "failed to protect " + target + " from privileged pods";
  sys::System& system = sys::real_system();
  std::error_code ec;
  const std::filesystem::path real = std::filesystem::canonical(target, ec);
  if (ec) return errno_error(ec.value(), failure);
  const UniqueFd copy(::open("/", O_PATH | O_CLOEXEC));  // the child replaces it
  const pid_t child = system.fork_into(CLONE_FILES, -1, nullptr);
  if (child < 0) return errno_error(-child, failure);
  if (child == 0) ::_exit(copy_in_user_namespace(real, copy.get()));
  if (const int number = sys::wait_for_child(child); number != 0) {
    const bool is_rootless = sys::overlay_needs_userxattr();
    return is_rootless ? errno_error(number, failure) : Result<void>();
  }
  if (::umount2(real.c_str(), MNT_DETACH) != 0) return errno_error(errno, failure);
  const int r = system.move_mount(copy.get(), "", AT_FDCWD, real.c_str(), MOVE_MOUNT_F_EMPTY_PATH);
  return r < 0 ? errno_error(-r, failure) : Result<void>();
}

}  // namespace skiff::localcluster

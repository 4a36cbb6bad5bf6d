// User namespace steps (user_namespaces(7)): maps a pod's IDs to a range of host IDs.
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/securebits.h>
#include <sched.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "shim/step_runner.hpp"

namespace skiff::runtime::shim {
namespace {

// Keeps the new namespaces alive until they are pinned or joined.
[[noreturn]] void wait_to_be_killed() {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  for (;;) ::pause();
}

}  // namespace

int StepRunner::create_userns(StepFields& f) {
  const auto base = f.number();
  const auto size = f.number();
  const auto other_namespaces =
      f.number();  // CLONE_NEW* flags of namespaces owned by this user namespace
  const std::string pinned = f.text();
  if (!f.ok()) return -EBADMSG;
  const pid_t holder = system_.fork_into(CLONE_NEWUSER | other_namespaces, -1, nullptr);
  if (holder == 0) wait_to_be_killed();
  if (holder < 0) return holder;
  const std::string process = "/proc/" + std::to_string(holder);
  const std::string map = "0 " + std::to_string(base) + " " + std::to_string(size);
  int r = system_.write_file((process + "/uid_map").c_str(), map);
  if (r >= 0) r = system_.write_file((process + "/gid_map").c_str(), map);
  if (r >= 0) {
    if (const auto done = sys::pin_namespace(process + "/ns/user", pinned); !done) {
      error_ = done.error().message;
      r = done.error().code == Code::forbidden ? -EPERM : -EIO;
    }
  }
  constexpr struct {
    int flag;
    const char* name;
  } kinds[] = {{CLONE_NEWNET, "/ns/net"}, {CLONE_NEWUTS, "/ns/uts"}, {CLONE_NEWIPC, "/ns/ipc"}};
  for (const auto& kind : kinds) {
    if (r < 0 || (other_namespaces & static_cast<std::uint64_t>(kind.flag)) == 0) continue;
    r = join_namespace((process + kind.name).c_str(), kind.flag);
  }
  system_.kill(holder, SIGKILL);
  ::waitpid(holder, nullptr, 0);
  return r;
}

// After this step, new files are owned by the container's root instead of the host's.
int StepRunner::open_userns(StepFields& f) {
  const char* path = f.text();
  const auto base = f.number();
  if (!f.ok()) return -EBADMSG;
  userns_fd_ = system_.open_at(AT_FDCWD, path, O_RDONLY, 0, 0);
  if (userns_fd_ < 0) return userns_fd_;
  // Without this bit a change of the file user takes away the right to make devices.
  const int r = system_.prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0);
  if (r < 0) return r;
  ::setfsgid(static_cast<gid_t>(base));
  ::setfsuid(static_cast<uid_t>(base));
  return 0;
}

int StepRunner::join_userns() {
  int r = system_.prctl(PR_SET_SECUREBITS, 0, 0);
  if (r >= 0) r = system_.setns(userns_fd_, CLONE_NEWUSER);
  return r;
}

// ID-maps `tree`, so that UID 0 on disk appears as the pod's root.
int StepRunner::map_tree(int tree, unsigned recurse) {
  mount_attr attr{};
  attr.attr_set = MOUNT_ATTR_IDMAP;
  attr.userns_fd = static_cast<std::uint64_t>(userns_fd_);
  const int r = system_.mount_setattr(tree, "", AT_EMPTY_PATH | recurse, attr);
  if (r == -EINVAL) {
    error_ =
        "this file system does not support idmapped mounts (hostUsers: false needs Linux 6.3 or "
        "later)";
  }
  return r;
}

int StepRunner::map_layer(StepFields& f) {
  const char* source = f.text();
  const std::string target = f.text();
  if (!f.ok()) return -EBADMSG;
  const int tree = system_.open_tree(AT_FDCWD, source, OPEN_TREE_CLONE);
  if (tree < 0) return tree;
  int r = map_tree(tree, 0);
  if (r >= 0) r = system_.move_mount(tree, "", AT_FDCWD, target.c_str(), MOVE_MOUNT_F_EMPTY_PATH);
  system_.close(tree);
  return r;
}

int StepRunner::map_bind(StepFields& f) {
  const std::size_t slot = f.number();
  if (!f.ok() || slot >= slots_.size()) return -EBADMSG;
  return slots_[slot] < 0 ? 0 : map_tree(slots_[slot], AT_RECURSIVE);
}

int StepRunner::apply_userns(Step step, StepFields& f) {
  switch (step) {
    case Step::create_userns:
      return create_userns(f);
    case Step::open_userns:
      return open_userns(f);
    case Step::join_userns:
      return join_userns();
    case Step::map_layer:
      return map_layer(f);
    case Step::map_bind:
      return map_bind(f);
    default:
      return -ENOSYS;
  }
}

}  // namespace skiff::runtime::shim

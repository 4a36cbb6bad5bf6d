// User namespace steps (user_namespaces(7)): maps a pod's IDs to a range of host IDs.
#include <fcntl.h>
#include <fmt/format.h>
#include <linux/mount.h>
#include <linux/securebits.h>
#include <sched.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <utility>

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
  const std::string pinned = created_userns_ = f.text();
  if (!f.ok()) return -EBADMSG;
  const pid_t holder = system_.fork_into(CLONE_NEWUSER | other_namespaces, -1, nullptr);
  if (holder == 0) wait_to_be_killed();
  if (holder < 0) return holder;
  const std::string process = fmt::format("/proc/{}", holder);
  const std::string map = fmt::format("0 {} {}", base, size);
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

// Only the namespace's root may set its IPC sysctls, and IDs in a value are the namespace's.
int StepRunner::write_in_userns(const char* path, std::string_view value) {
  const pid_t writer = system_.fork_into(0, -1, nullptr);
  if (writer != 0) return wait_for_helper(writer);
  int r = join_namespace(created_userns_.c_str(), CLONE_NEWUSER);
  // Older kernels want the host's root, which this process still is.
  if (r >= 0) r = system_.write_file(path, value);
  if (r == -EACCES && system_.set_uid(0) >= 0) r = system_.write_file(path, value);
  ::_exit(-r);
}

// After this step, new files are owned by the container's root instead of the host's.
int StepRunner::open_userns(StepFields& f) {
  const char* path = f.text();
  const auto base = f.number();
  if (!f.ok()) return -EBADMSG;
  userns_fd_ = system_.open_at(AT_FDCWD, path, O_RDONLY, 0, 0);
  if (userns_fd_ < 0) return userns_fd_;
  // Without this bit setfsuid(2) drops CAP_MKNOD.
  const int r = system_.prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0);
  if (r < 0) return r;
  ::setfsgid(static_cast<gid_t>(base));
  ::setfsuid(static_cast<uid_t>(base));
  if (first_process_) {
    if (const int forked = fork_first_process(); forked < 0 || skipping_) return forked;
  }
  if (!first_process_ && !late_fork_) return 0;
  return procfs_ = mount_procfs();
}

// A PID namespace belongs to the user namespace of its creator, but mounting needs the host's
// privileges. So the first process is created now, and waits until this one has made the mounts.
// Returns in both; this one's later children start in the new namespace.
int StepRunner::fork_first_process() {
  int pipe[2];
  if (::pipe2(pipe, O_CLOEXEC) < 0) return -errno;
  const UniqueFd mounts_done_reader(pipe[0]);
  mounts_done_ = UniqueFd(pipe[1]);
  const pid_t creator = system_.fork_into(0, -1, nullptr);
  if (creator == 0) {
    mounts_done_.reset();
    int r = enter_userns();
    if (r >= 0) r = first_process_->enter_new_namespaces(CLONE_NEWPID);  // the shim adopts it
    if (r < 0) ::_exit(-r);
    char done = 0;
    if (::read(mounts_done_reader.get(), &done, 1) != 1) ::_exit(127);  // the other one reports why
    ::setsid();
    skipping_ = true;
    return 0;
  }
  if (const int r = wait_for_helper(creator); r < 0) return r;
  const UniqueFd first(system_.pidfd_open(first_process_->pid()));
  return first ? system_.setns(first.get(), CLONE_NEWPID) : first.get();
}

// Returns a detached procfs of the PID namespace of this process's children, which only one of them
// can mount. The namespace's processes have no power over that child, which is the host's root.
int StepRunner::mount_procfs() {
  UniqueFd result(::fcntl(userns_fd_, F_DUPFD_CLOEXEC, 0));  // reserves a number
  if (!result) return -errno;
  const pid_t child = system_.fork_into(CLONE_FILES, -1, nullptr);
  if (child == 0) {
    const long context = ::syscall(SYS_fsopen, "proc", FSOPEN_CLOEXEC);
    long r = context;
    if (r >= 0) r = ::syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "source", "proc", 0);
    if (r >= 0) r = ::syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0);
    constexpr unsigned restricted = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC;
    if (r >= 0) r = ::syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, restricted);
    if (r >= 0) r = ::dup3(static_cast<int>(r), result.get(), O_CLOEXEC);
    ::_exit(r < 0 ? errno : 0);
  }
  const int r = wait_for_helper(child);
  return r < 0 ? r : result.release();
}

int StepRunner::join_userns() {
  if (!first_process_) return enter_userns();
  // pivot_root(2) has changed the root of the first process too.
  if (std::exchange(skipping_, false)) return system_.change_directory("/");
  if (::write(mounts_done_.get(), "", 1) != 1) return -errno;
  ::_exit(0);
}

int StepRunner::enter_userns() {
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
  if (r == -EINVAL || r == -ENOSYS) {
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
      return apply_mount(step, f);
  }
}

}  // namespace skiff::runtime::shim

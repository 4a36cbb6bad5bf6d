#include "shim/step_runner.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/filter.h>
#include <linux/openat2.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <utility>

#include "passwd.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::runtime::shim {

bool StepRunner::run(std::string_view plan) {
  StepReader reader(plan);
  Step step{};
  std::string_view payload;
  while (reader.next(step, payload)) {
    if (skipping_ && step != Step::join_userns) continue;
    StepFields fields(payload);
    error_.clear();
    int r = apply(step, fields);
    if (r >= 0 && !fields.ok()) r = -EBADMSG;
    if (r >= 0) continue;
    error_number_ = -r;
    if (!error_.empty()) return false;
    error_ = describe(step);
    if (step == Step::attach_bind || step == Step::attach_nested_bind || step == Step::open_bind) {
      StepFields reread(payload);
      reread.number();
      error_.append(" ").append(reread.view());
    } else if (r == -ENOSYS) {
      error_ += fmt::format(" {}", static_cast<int>(step));
    } else {
      StepFields reread(payload);
      auto subject = reread.view();
      if (reread.ok() && step != Step::seccomp && step != Step::exec) {
        error_.append(" ").append(subject);
      }
    }
    error_.append(": ").append(sys::error_text(r));
    return false;
  }
  if (!reader.damaged()) return true;
  error_ = "corrupt launch plan";
  return false;
}

bool StepRunner::use_pid_namespace(const std::string& path, bool copy_procfs, LateFork& fork) {
  late_fork_ = &fork;
  setgroups_denied_ = is_setgroups_denied();
  int r = fork.prepare();
  if (r >= 0) r = join_namespace(path.c_str(), CLONE_NEWPID);  // for children only
  if (r >= 0 && copy_procfs) r = procfs_ = clone_procfs(path.substr(0, path.rfind('/')) + "/mnt");
  if (r < 0 && error_.empty()) {
    error_ = std::string("failed to join the PID namespace: ") + sys::error_text(r);
  }
  return r >= 0;
}

int StepRunner::apply(Step step, StepFields& f) {
  switch (step) {
    case Step::join_cgroup:
      return system_.write_file(f.text(), "0");
    case Step::unshare:
      return system_.unshare(static_cast<int>(f.number()));
    case Step::join_namespace: {
      const char* path = f.text();
      return join_namespace(path, static_cast<int>(f.number()));
    }
    case Step::join_container:
      return join_container(f.number());
    case Step::write:
      return write_value(f);
    case Step::hostname:
      return system_.set_hostname(f.view());
    case Step::loopback:
      return system_.loopback_up();
    case Step::pin:
      return pin(f);
    case Step::session:
      ::setsid();
      return 0;
    case Step::start_hook:
      start_hooks_.push_back(
          {f.text(), f.texts(), f.texts(), std::chrono::seconds(f.number()), f.text()});
      return 0;
    case Step::exec:
      return execute(f);
    default:
      return apply_process_setting(step, f);
  }
}

int StepRunner::apply_process_setting(Step step, StepFields& f) {
  switch (step) {
    case Step::oom_score_adj: {
      std::string value = fmt::to_string(static_cast<std::int64_t>(f.number()));
      int r = system_.write_file("/proc/self/oom_score_adj", value);
      return r == -EACCES || r == -EPERM ? 0 : r;  // lowering needs CAP_SYS_RESOURCE
    }
    case Step::terminal: {
      auto uid = static_cast<uid_t>(f.number());
      return terminal(uid, f.number() != 0);
    }
    case Step::umask:
      ::umask(static_cast<mode_t>(f.number()));
      return 0;
    case Step::directory:
      return working_directory(f);
    case Step::credentials:
      return credentials(f);
    case Step::capabilities:
      return capabilities(f);
    case Step::no_new_privileges:
      no_new_privileges_ = true;
      return system_.prctl(PR_SET_NO_NEW_PRIVS, 1, 0);
    case Step::seccomp:
      return seccomp(f);
    case Step::stdio_owner: {
      auto uid = static_cast<uid_t>(f.number());
      // Allow a non-root user to reopen /dev/stdout.
      for (int fd = 0; fd < 3; ++fd) {
        struct stat st;
        if (::fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode) && st.st_uid != uid) {
          if (::fchown(fd, uid, static_cast<gid_t>(-1)) < 0) return -errno;
        }
      }
      return 0;
    }
    default:
      return apply_userns(step, f);
  }
}

int StepRunner::join_namespace(const char* path, int type) {
  int fd = system_.open_at(AT_FDCWD, path, O_RDONLY, 0, 0);
  if (fd < 0) return fd;
  int r = system_.setns(fd, type);
  system_.close(fd);
  return r;
}

int StepRunner::join_container(std::uint64_t flags) {
  int r =
      system_.setns(container_pidfd_, static_cast<int>(flags));  // all of them at once (Linux 5.8)
  if (r < 0 || (flags & CLONE_NEWUSER) == 0) return r;
  // The host's root is unmapped in the user namespace, so switch to the namespace's root.
  r = system_.set_groups(nullptr, 0);
  if (r >= 0) r = system_.set_gid(0);
  return r >= 0 ? system_.set_uid(0) : r;
}

int StepRunner::write_value(StepFields& f) {
  const char* path = f.text();
  if (!created_userns_.empty()) return write_in_userns(path, f.view());
  return system_.write_file(path, f.view());
}

int StepRunner::pin(StepFields& f) {
  std::string source = f.text();
  std::string path = f.text();
  auto r = sys::pin_namespace(source, path);
  if (r) return 0;
  error_ = r.error().message;
  return r.error().code == Code::forbidden ? -EPERM : -EIO;
}

int StepRunner::terminal(uid_t uid, bool console) {
  int master = system_.open_at(AT_FDCWD, "/dev/ptmx", O_RDWR | O_NOCTTY, 0, RESOLVE_NO_MAGICLINKS);
  if (master < 0) return master;
  int unlock = 0;
  if (::ioctl(master, TIOCSPTLCK, &unlock) < 0) return -errno;
  int slave = ::ioctl(master, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_CLOEXEC);
  if (slave < 0) return -errno;
  if (::fchown(slave, uid, static_cast<gid_t>(-1)) < 0) return -errno;
  if (console) {
    // By descriptor, because a volume can replace /dev/pts/N (CVE-2025-52565).
    const UniqueFd tree(system_.open_tree(slave, "", 1U /* OPEN_TREE_CLONE */ | AT_EMPTY_PATH));
    const UniqueFd target(open_or_create("/dev/console", false, Links::reject));
    if (const int r = attach(tree.get(), target.get()); r < 0) return r;
  }
  has_terminal_ = true;
  if (!late_fork_) {
    ::setsid();
    if (::ioctl(slave, TIOCSCTTY, 0) < 0) return -errno;
  }
  for (int fd = 0; fd < 3; ++fd) ::dup2(slave, fd);
  const char kind = terminal_message;
  return sys::send_with_descriptors(report_, {&kind, 1}, std::span(&master, 1)) < 0 ? -errno : 0;
}

// chdir(2) would follow a link to /proc/self/fd/N out of the root (CVE-2024-21626).
int StepRunner::enter_directory(const char* path) {
  const int fd = creates_cwd_ ? open_or_create(path, true) : resolve(path, Links::follow);
  if (fd < 0) return fd;
  const int r = system_.change_directory(fd);
  system_.close(fd);
  return r;
}

// Empty unless it is a regular file. The container controls it, and may link it to anything.
std::string StepRunner::read_passwd() {
  constexpr std::size_t max_bytes = 1U << 20U;
  const UniqueFd found(resolve("/etc/passwd", Links::follow));
  struct stat st {};
  // The files of procfs have no size.
  if (::fstat(found.get(), &st) < 0 || !S_ISREG(st.st_mode) || st.st_size == 0) return {};
  // /proc/self may not exist here, so the path is resolved again, and must give the same file.
  const UniqueFd fd(system_.open_at(AT_FDCWD, "/etc/passwd", O_RDONLY | O_NONBLOCK | O_NOCTTY, 0,
                                    RESOLVE_NO_MAGICLINKS));
  struct stat same {};
  if (::fstat(fd.get(), &same) < 0 || same.st_dev != st.st_dev || same.st_ino != st.st_ino)
    return {};
  std::string text(static_cast<std::size_t>(std::min<std::int64_t>(st.st_size, max_bytes)), '\0');
  const ssize_t n = ::read(fd.get(), text.data(), text.size());
  text.resize(n < 0 ? 0 : static_cast<std::size_t>(n));
  return text;
}

int StepRunner::working_directory(StepFields& f) {
  const char* path = f.text();
  const std::uint64_t flags = f.done() ? 0 : f.number();
  if (path[0] != '/') {
    error_ = std::string("the working directory ") + path + " must be an absolute path";
    return -EINVAL;
  }
  if (flags & directory_find_home) {
    home_ = home_directory(read_passwd(), static_cast<std::int64_t>(f.number()));
  }
  creates_cwd_ = (flags & directory_must_exist) == 0;
  int r = enter_directory(path);
  if (r == -EACCES || r == -EPERM) {
    deferred_cwd_ = path;
    return 0;
  }
  return r;
}

// The shim's descriptors and unplaced mounts lead to the host through /proc/PID/fd. Close-on-exec
// is too late: execve(2) resolves its path first (CVE-2024-21626).
int StepRunner::close_descriptors() {
  if (std::exchange(descriptors_closed_, true)) return 0;
  const auto kept = static_cast<unsigned>(std::max(report_, STDERR_FILENO));
  if (kept > 3 && ::close_range(3, kept - 1, 0) < 0) return -errno;
  return ::close_range(kept + 1, ~0U, 0) < 0 ? -errno : 0;
}

bool StepRunner::is_setgroups_denied() {
  if (setgroups_denied_) return true;
  std::string text;
  return system_.read_file("/proc/self/setgroups", text) >= 0 && text.starts_with("deny");
}

int StepRunner::credentials(StepFields& f) {
  auto uid = static_cast<uid_t>(f.number());
  auto gid = static_cast<gid_t>(f.number());
  std::uint64_t bounding = f.number();
  std::size_t count = f.number();
  if (count > NGROUPS_MAX) return -E2BIG;
  std::vector<gid_t> groups(count);
  for (gid_t& group : groups) group = static_cast<gid_t>(f.number());
  if (!f.ok()) return -EBADMSG;
  if (int r = close_descriptors(); r < 0) return r;
  for (unsigned cap = 0; cap < 64; ++cap) {
    if (((bounding >> cap) & 1U) != 0) continue;
    int r = system_.prctl(PR_CAPBSET_DROP, cap, 0);
    if (r == -EINVAL) break;  // past the last one this kernel knows
    if (r < 0) return r;
  }
  int r = system_.prctl(PR_SET_KEEPCAPS, 1, 0);
  if (r >= 0) r = system_.set_groups(groups.data(), count);
  // setgroups is denied in a namespace mapped without privileges (user_namespaces(7)).
  if (r == -EPERM && is_setgroups_denied()) r = 0;
  if (r >= 0) r = system_.set_gid(gid);
  if (r >= 0) r = system_.set_uid(uid);
  if (r >= 0) r = system_.prctl(PR_SET_KEEPCAPS, 0, 0);
  return r;
}

int StepRunner::capabilities(StepFields& f) {
  auto effective = f.number();
  auto permitted = f.number();
  auto inheritable = f.number();
  auto ambient = f.number();
  int r = system_.set_capabilities(effective, permitted, inheritable);
  for (unsigned cap = 0; r >= 0 && cap < 64; ++cap) {
    if (((ambient >> cap) & 1U) == 0) continue;
    r = ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, cap, 0, 0) < 0 ? -errno : 0;
  }
  return r;
}

int StepRunner::seccomp(StepFields& f) {
  filter_flags_ = static_cast<unsigned>(f.number());
  if (int r = close_descriptors(); r < 0) return r;  // the filter may deny it
  // The plan is packed; the kernel wants instructions aligned.
  filter_ = late_fork_ ? late_fork_->seccomp_prefix() : std::string();
  filter_ += f.view();
  // As in runc, a profile for a process with no_new_privs need not allow the search for its
  // program.
  return no_new_privileges_ ? 0 : load_filter();
}

int StepRunner::load_filter() {
  sock_fprog filter{static_cast<unsigned short>(filter_.size() / sizeof(sock_filter)),
                    reinterpret_cast<sock_filter*>(filter_.data())};
  return system_.load_seccomp(filter, filter_flags_);
}

// Searches PATH like a shell or Go's exec.LookPath, with the same error messages.
int StepRunner::find_program(const std::string& name, const char* search_path, std::string& out) {
  auto check = [](const std::string& path) {
    struct stat st;
    if (::stat(path.c_str(), &st) < 0) return -errno;
    if (S_ISDIR(st.st_mode)) return -EISDIR;
    // This also notices a noexec mount. An old kernel or the seccomp filter may refuse the call.
    const long r = ::syscall(SYS_faccessat2, AT_FDCWD, path.c_str(), X_OK, AT_EACCESS);
    return (st.st_mode & 0111) == 0 || (r < 0 && errno == EACCES) ? -EACCES : 0;
  };
  const std::string shown = program_name_.value_or(name);
  if (name.find('/') != std::string::npos) {
    int r = check(name);
    out = name;
    if (r == 0) return 0;
    error_ = "exec: \"" + shown + "\": ";
    if (r == -ENOENT || r == -ENOTDIR) {
      error_ +=
          "stat " + shown + (r == -ENOENT ? ": no such file or directory" : ": not a directory");
    } else {
      error_ += r == -EISDIR ? "is a directory" : "permission denied";
    }
    return r;
  }
  const std::string_view path = search_path ? search_path : "/usr/sbin:/usr/bin:/sbin:/bin";
  for (const std::string_view directory : split(path, ':')) {
    out = std::string(directory.empty() ? "." : directory) + "/" + name;
    if (name.empty() || check(out) != 0) continue;
    if (out.starts_with('/')) return 0;
    error_ = "exec: \"" + shown + "\": cannot run executable found relative to current directory";
    return -EACCES;
  }
  error_ = "exec: \"" + shown + "\": executable file not found in $PATH";
  return -ENOENT;
}

int StepRunner::execute(StepFields& f) {
  if (deferred_cwd_) {
    if (int r = enter_directory(deferred_cwd_); r < 0) {
      error_ = std::string("failed to change to the working directory ") + deferred_cwd_ + ": " +
               sys::error_text(r);
      return r;
    }
  }
  const std::vector<std::string> args = f.texts();
  std::vector<std::string> env = f.texts();
  if (!f.done()) program_name_ = f.view();
  if (!f.ok() || args.empty()) return -EBADMSG;
  const char* search_path = nullptr;
  for (std::string& variable : env) {
    if (!home_.empty() && variable.starts_with("HOME=")) variable = "HOME=" + home_;
    if (variable.starts_with("PATH=")) search_path = variable.c_str() + 5;
  }
  std::string program;
  if (int r = find_program(args[0], search_path, program); r < 0) return r;
  // Profiles that work with runc allow write(2), but not always send(2).
  if (report_ >= 0) (void)!::write(report_, &about_to_exec, 1);
  if (int r = no_new_privileges_ && !filter_.empty() ? load_filter() : 0; r < 0) {
    error_ = std::string(describe(Step::seccomp)) + ": " + sys::error_text(r);
    return r;
  }
  if (int r = late_fork_ ? late_fork_->enter(has_terminal_) : 0; r < 0) {
    error_ = std::string("failed to start a process in the PID namespace: ") + sys::error_text(r);
    return r;
  }
  // The image supplies these programs, so they run only now that the process is confined.
  for (const HookCall& hook : start_hooks_) {
    if (const auto done = run_hook(hook, ::getpid()); !done) {
      error_ = done.error().message;
      return -ECANCELED;
    }
  }
  const int r = execute(program, args, env);
  execve_failed_ = true;
  return r;
}

int StepRunner::execute(const std::string& program, const std::vector<std::string>& args,
                        const std::vector<std::string>& env) {
  const auto pointers = [](const std::vector<std::string>& all) {
    std::vector<char*> out(all.size() + 1);
    for (std::size_t i = 0; i < all.size(); ++i) out[i] = const_cast<char*>(all[i].c_str());
    return out;
  };
  for (int number = 1; number < 32; ++number) ::signal(number, SIG_DFL);
  sigset_t none;
  sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  ::execve(program.c_str(), pointers(args).data(), pointers(env).data());
  int error = errno;
  // Use lower case, as Go and upstream's messages do.
  std::string reason = sys::error_text(error);
  if (!reason.empty() && reason[0] >= 'A' && reason[0] <= 'Z') reason[0] += 'a' - 'A';
  error_ = "exec " + program_name_.value_or(program) + ": " + reason;
  return -error;
}

}  // namespace skiff::runtime::shim

// Carries out a launch plan (steps.hpp) in the process it is for: a container's first process
// before it executes its program, or the shim itself at its start.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "shim/hook.hpp"
#include "shim/late_fork.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"
#include "steps.hpp"

namespace skiff::runtime::shim {

class StepRunner {
 public:
  explicit StepRunner(sys::System& system) : system_(system) { slots_.fill(-1); }

  // Sets the descriptor that receives the terminal's master and the `about to execute` message; -1
  // for none.
  void set_report(int fd) { report_ = fd; }
  // Sets the target of join_container. It is a pidfd, because the pid may differ in this namespace.
  void set_container_pidfd(int pidfd) { container_pidfd_ = pidfd; }
  void set_hook_socket(int fd) { hook_socket_ = fd; }
  // Has the plan's program run in the existing PID namespace `path` (/proc/PID/ns/pid), which the
  // steps before exec stay out of. `copy_procfs`: the plan mounts /proc, and has no
  // open_userns step to provide it. Returns like run().
  bool use_pid_namespace(const std::string& path, bool copy_procfs, LateFork& fork);
  // Has the plan's open_userns step create a PID namespace in that user namespace. Its first
  // process takes over at join_userns, where the caller exits.
  void create_pid_namespace_in_userns(LateFork& fork) { first_process_ = &fork; }
  // Replaces the standard streams that are the host's /dev/null. Returns like run().
  bool protect_null_streams();

  // Carries out every step. True when all succeeded; a successful exec step does not return.
  // After false, error() says what failed, in a sentence.
  bool run(std::string_view plan);
  // Calls execve(2) with default signal handling. If that fails, sets error() and returns -errno.
  int execute(const std::string& program, const std::vector<std::string>& args,
              const std::vector<std::string>& env);
  const std::string& error() const noexcept { return error_; }
  // Whether run() has failed in execve(2), after the program was found.
  bool execve_failed() const noexcept { return execve_failed_; }
  // The errno of the step that failed in run(), or 0.
  int error_number() const noexcept { return error_number_; }

  // The pin of the user namespace that run() has created, or "".
  const std::string& created_userns() const noexcept { return created_userns_; }

  // The one-byte message sent just before execve(2). A container may control the sender of any
  // later message.
  static constexpr char about_to_exec = 'E';
  static constexpr char terminal_message = 'T';

 private:
  // Symbolic links are followed inside the root, dangling ones too, or are an error.
  enum class Links : std::uint8_t { follow, reject };

  // 0 or a negative errno. They set error_ themselves where the errno alone is unclear.
  // Each apply function passes the steps that it does not know to another.
  int apply(Step step, StepFields& f);
  int apply_mount(Step step, StepFields& f);
  int apply_process_setting(Step step, StepFields& f);
  int apply_userns(Step step, StepFields& f);
  int join_namespace(const char* path, int type);
  int join_container(std::uint64_t flags);
  int open_bind(StepFields& f);
  int root_layers(StepFields& f);
  int root_directory(const char* path);
  int pivot(const char* path);
  int change_root(const char* path);
  int await_hooks();
  int mount_at(StepFields& f);
  int attach_bind(StepFields& f, Links links);
  int attach_nested_bind(StepFields& f);
  int clone_procfs(const std::string& mount_namespace);
  int check_bind(int source, int target, const std::string& path);
  int make_node(StepFields& f);
  int make_symlink(StepFields& f);
  int mask(const char* path);
  int read_only_path(const char* path);
  int create_userns(StepFields& f);
  int write_in_userns(const char* path, std::string_view value);
  int open_userns(StepFields& f);
  int fork_first_process();
  int mount_procfs();
  int join_userns();
  int enter_userns();
  int map_layer(StepFields& f);
  int map_bind(StepFields& f);
  int map_tree(int tree, unsigned recurse);
  int write_value(StepFields& f);
  int pin(StepFields& f);
  int terminal(uid_t uid, bool console);
  int credentials(StepFields& f);
  bool is_setgroups_denied();
  int close_descriptors();
  int capabilities(StepFields& f);
  int seccomp(StepFields& f);
  int load_filter();
  int enter_directory(const char* path);
  int working_directory(StepFields& f);
  std::string read_passwd();
  int execute(StepFields& f);
  int find_program(const std::string& name, const char* search_path, std::string& out);

  // An O_PATH descriptor of `path` inside the current root, made when missing (a directory, or an
  // empty file).
  int open_or_create(const std::string& path, bool directory, Links links = Links::follow,
                     int depth = 0);
  int resolve(const char* path, Links links);
  // An O_PATH descriptor of a path that is to be masked or made read-only.
  int open_protected(const char* path);
  // Mounts a detached tree. Either descriptor may be a negative errno, which is then returned.
  int attach(int tree, int target);
  // A detached mount of /dev/null, which is verified to be that device.
  int clone_null_device();

  sys::System& system_;
  std::array<int, 1024> slots_;
  int report_ = -1;
  int container_pidfd_ = -1;
  int hook_socket_ = -1;
  int host_root_ = -1;  // between change_root and await_hooks
  std::vector<HookCall> start_hooks_;
  LateFork* late_fork_ = nullptr;
  LateFork* first_process_ = nullptr;
  UniqueFd mounts_done_;   // a pipe to the first process
  bool skipping_ = false;  // in the first process, until join_userns
  std::string created_userns_;
  int procfs_ = -1;  // a detached /proc of the program's PID namespace, if it is not this process's
  bool has_terminal_ = false;
  bool setgroups_denied_ = false;  // known in advance with a late fork, which leaves no /proc/self
  bool descriptors_closed_ = false;
  int userns_fd_ = -1;                       // the pod's user namespace, once it is used
  const char* deferred_cwd_ = nullptr;       // entered after the switch to the container's user
  std::optional<std::string> program_name_;  // see kProgramNameAnnotation
  bool no_new_privileges_ = false;
  std::string filter_;  // a seccomp program that is not loaded yet
  unsigned filter_flags_ = 0;
  bool creates_cwd_ = true;
  std::string home_;  // replaces the value of HOME, unless empty
  bool execve_failed_ = false;
  std::string error_;
  int error_number_ = 0;
};

}  // namespace skiff::runtime::shim

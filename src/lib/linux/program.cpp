// Runs short-lived external programs.
#include "skiff/lib/linux/program.hpp"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/spawn.hpp"

namespace skiff::sys {
namespace {

// A memfd instead of a pipe, so that a program that never reads its input cannot block us.
Result<UniqueFd> make_input_file(const std::string& text) {
  UniqueFd file(::memfd_create("input", MFD_CLOEXEC));
  if (file.get() < 0) return errno_error(errno, "memfd_create");
  SKIFF_CHECK(files::write_all(file.get(), text, "the program's input"));
  ::lseek(file.get(), 0, SEEK_SET);
  return file;
}

Result<std::vector<char*>> to_c_strings(std::vector<std::string>& strings) {
  std::vector<char*> out;
  out.reserve(strings.size() + 1);
  for (std::string& text : strings) {
    SKIFF_CHECK(CString::from(text, "an argument or environment variable"));
    out.push_back(text.data());
  }
  out.push_back(nullptr);
  return out;
}

// Returns this process's environment, overridden by `overrides`.
std::vector<std::string> environment_with(const std::vector<std::string>& overrides) {
  std::vector<std::string> out = overrides;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text(*entry);
    const std::string_view name = text.substr(0, text.find('=') + 1);
    const auto same = [&](const std::string& m) { return m.starts_with(name); };
    if (std::none_of(overrides.begin(), overrides.end(), same)) out.emplace_back(text);
  }
  return out;
}

// Reads both pipes until EOF. After an error, the caller must kill the program.
Result<void> read_output(const Program& program, const Pipe& output, const Pipe& errors,
                         ProgramResult* result) {
  const RealClock clock;
  const TimePoint deadline = clock.now() + program.timeout;
  pollfd fds[] = {{output.read_end.get(), POLLIN, 0}, {errors.read_end.get(), POLLIN, 0}};
  std::string* const outputs[] = {&result->output, &result->errors};
  while (fds[0].fd >= 0 || fds[1].fd >= 0) {
    const auto remaining_ms =
        std::chrono::ceil<std::chrono::milliseconds>(deadline - clock.now()).count();
    const int ready = remaining_ms <= 0 ? 0 : ::poll(fds, 2, static_cast<int>(remaining_ms));
    if (ready == 0) return Error{Code::timeout, program.argv[0] + " timed out"};
    for (int i = 0; i < 2 && ready > 0; ++i) {
      if (fds[i].revents == 0) continue;
      char buffer[4096];
      const ssize_t n = ::read(fds[i].fd, buffer, sizeof buffer);
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) fds[i].fd = -1;
      if (n > 0) outputs[i]->append(buffer, static_cast<std::size_t>(n));
      if (outputs[i]->size() > program.max_output_bytes) {
        return Error{Code::too_large, program.argv[0] + " exceeded the output size limit"};
      }
    }
  }
  return {};
}

}  // namespace

Result<Pipe> make_pipe() {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return errno_error(errno, "pipe");
  return Pipe{UniqueFd(ends[0]), UniqueFd(ends[1])};
}

Result<pid_t> spawn_program(std::vector<std::string> argv, SpawnOptions options) {
  if (!options.environment) options.environment = environment_with({});
  SKIFF_TRY(const std::vector<char*> arguments, to_c_strings(argv));
  SKIFF_TRY(const std::vector<char*> variables, to_c_strings(*options.environment));
  posix_spawn_file_actions_t files;
  ::posix_spawn_file_actions_init(&files);
  for (int target = 0; const int fd : options.streams) {
    if (fd >= 0) ::posix_spawn_file_actions_adddup2(&files, fd, target);
    ++target;
  }
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  short flags = POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK;
  if (options.group == SpawnOptions::Group::new_group) flags |= POSIX_SPAWN_SETPGROUP;
  if (options.group == SpawnOptions::Group::new_session) flags |= POSIX_SPAWN_SETSID;
  ::posix_spawnattr_setflags(&attributes, flags);
  sigset_t signals;
  ::sigemptyset(&signals);
  ::posix_spawnattr_setsigmask(&attributes, &signals);
  ::sigaddset(&signals, SIGPIPE);
  ::posix_spawnattr_setsigdefault(&attributes, &signals);
  pid_t pid = -1;
  const int error = ::posix_spawnp(&pid, argv[0].c_str(), &files, &attributes, arguments.data(),
                                   variables.data());
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&files);
  if (error == 0) return pid;
  return errno_error(error, "failed to run " + argv[0]);
}

int wait_for_child(pid_t pid) {
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

Result<ProgramResult> run_program(const Program& program) {
  SKIFF_TRY(const UniqueFd input, make_input_file(program.input));
  SKIFF_TRY(Pipe output, make_pipe());
  SKIFF_TRY(Pipe errors, make_pipe());
  const SpawnOptions options{
      .environment = environment_with(program.environment),
      .streams = {input.get(), output.write_end.get(), errors.write_end.get()},
      .group = SpawnOptions::Group::new_group};  // so that its children can be killed too
  SKIFF_TRY(const pid_t pid, spawn_program(program.argv, options));
  output.write_end.reset();
  errors.write_end.reset();
  ProgramResult result;
  const Result<void> collected = read_output(program, output, errors, &result);
  if (!collected) ::kill(-pid, SIGKILL);
  result.status = wait_for_child(pid);
  if (!collected) return collected.error();
  while (result.errors.ends_with('\n')) result.errors.pop_back();
  return result;
}

}  // namespace skiff::sys

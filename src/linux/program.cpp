// Runs short-lived external programs.
#include "skiff/linux/program.hpp"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <utility>

#include "skiff/base/atomic_file.hpp"
#include "skiff/base/unique_fd.hpp"

namespace skiff::sys {
namespace {

struct Pipe {
  UniqueFd out, in;
};

Result<Pipe> make_pipe() {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return errno_error(errno, "pipe");
  return Pipe{UniqueFd(ends[0]), UniqueFd(ends[1])};
}

// A file in memory: a program that never reads its input cannot hold us up.
Result<UniqueFd> file_with(const std::string& text) {
  UniqueFd file(::memfd_create("input", MFD_CLOEXEC));
  if (file.get() < 0) return errno_error(errno, "memfd_create");
  SKIFF_CHECK(files::write_all(file.get(), text, "the program's input"));
  ::lseek(file.get(), 0, SEEK_SET);
  return file;
}

std::vector<char*> pointers(std::vector<std::string>& words) {
  std::vector<char*> out;
  out.reserve(words.size() + 1);
  for (std::string& w : words) out.push_back(w.data());
  out.push_back(nullptr);
  return out;
}

// Returns this process's environment, overridden by `more`.
std::vector<std::string> environment_with(const std::vector<std::string>& more) {
  std::vector<std::string> out = more;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text(*entry);
    const std::string_view name = text.substr(0, text.find('=') + 1);
    const auto same = [&](const std::string& m) { return m.starts_with(name); };
    if (std::none_of(more.begin(), more.end(), same)) out.emplace_back(text);
  }
  return out;
}

Result<pid_t> start(const Program& program, int input, int output, int errors) {
  posix_spawn_file_actions_t files;
  ::posix_spawn_file_actions_init(&files);
  ::posix_spawn_file_actions_adddup2(&files, input, STDIN_FILENO);
  ::posix_spawn_file_actions_adddup2(&files, output, STDOUT_FILENO);
  ::posix_spawn_file_actions_adddup2(&files, errors, STDERR_FILENO);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  // Use a new process group, so that children can be killed too, and reset signal handling.
  ::posix_spawnattr_setflags(
      &attributes, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
  sigset_t signals;
  ::sigemptyset(&signals);
  ::posix_spawnattr_setsigmask(&attributes, &signals);
  ::sigaddset(&signals, SIGPIPE);
  ::posix_spawnattr_setsigdefault(&attributes, &signals);
  std::vector<std::string> words = program.words;
  std::vector<std::string> environment = environment_with(program.environment);
  pid_t pid = -1;
  const int error = ::posix_spawnp(&pid, words[0].c_str(), &files, &attributes,
                                   pointers(words).data(), pointers(environment).data());
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&files);
  if (error == 0) return pid;
  return errno_error(error, "failed to run " + words[0]);
}

// Reads both until they end. An error: the program has to be killed.
Result<void> collect(const Program& program, const Pipe& output, const Pipe& errors,
                     ProgramResult* end) {
  const RealClock clock;
  const TimePoint last = clock.now() + program.limit;
  pollfd wait[] = {{output.out.get(), POLLIN, 0}, {errors.out.get(), POLLIN, 0}};
  std::string* const into[] = {&end->output, &end->errors};
  while (wait[0].fd >= 0 || wait[1].fd >= 0) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(last - clock.now()).count();
    const int ready = left <= 0 ? 0 : ::poll(wait, 2, static_cast<int>(left));
    if (ready == 0) return Error{Code::timeout, program.words[0] + " timed out"};
    for (int i = 0; i < 2 && ready > 0; ++i) {
      if (wait[i].revents == 0) continue;
      char buffer[4096];
      const ssize_t n = ::read(wait[i].fd, buffer, sizeof buffer);
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) wait[i].fd = -1;
      if (n > 0) into[i]->append(buffer, static_cast<std::size_t>(n));
      if (into[i]->size() > program.most) {
        return Error{Code::too_large, program.words[0] + " exceeded the output size limit"};
      }
    }
  }
  return {};
}

}  // namespace

Result<ProgramResult> run_program(const Program& program) {
  SKIFF_TRY(const UniqueFd input, file_with(program.input));
  SKIFF_TRY(Pipe output, make_pipe());
  SKIFF_TRY(Pipe errors, make_pipe());
  SKIFF_TRY(const pid_t pid, start(program, input.get(), output.in.get(), errors.in.get()));
  output.in.reset();
  errors.in.reset();
  ProgramResult end;
  const Result<void> collected = collect(program, output, errors, &end);
  if (!collected) ::kill(-pid, SIGKILL);
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (!collected) return collected.error();
  end.status = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
  while (end.errors.ends_with('\n')) end.errors.pop_back();
  return end;
}

}  // namespace skiff::sys

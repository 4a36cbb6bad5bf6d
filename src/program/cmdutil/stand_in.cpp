#include "skiff/program/cmdutil/stand_in.hpp"

#include <fcntl.h>
#include <fmt/ranges.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <set>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/temp_directory.hpp"

namespace skiff::cmdutil {
namespace {

// Has the path of the file to which record_service() appends. It is that file's name too.
std::string service_record_variable(const std::string& program) {
  std::string out = "SKIFF_SERVED_" + upper(program);
  std::ranges::replace(out, '-', '_');
  return out;
}

struct ProcessStatus {
  std::string name;
  std::string parent;  // its PID; "" if the process is gone
};

// /proc/PID/stat is "PID (NAME) STATE PARENT ...", and NAME may have any characters.
ProcessStatus read_process_status(const std::string& pid) {
  const std::string text = files::read_or_empty("/proc/" + pid + "/stat");
  const std::size_t open = text.find('(');
  const std::size_t close = text.rfind(") ");
  if (open == std::string::npos || close == std::string::npos) return {};
  std::string_view rest = std::string_view(text).substr(close + 2);
  next_token(rest, ' ');
  return {text.substr(open + 1, close - open - 1), std::string(next_token(rest, ' '))};
}

bool is_own_descendant(ProcessStatus process) {
  const std::string own = fmt::to_string(::getpid());
  while (!process.parent.empty() && process.parent != own)
    process = read_process_status(process.parent);
  return !process.parent.empty();
}

// Runners such as tox and sudo filter the environment. The record is then found among the open
// files of the ancestors. "" if there is none.
std::string find_service_record(const std::string& program) {
  const std::string name = service_record_variable(program);
  if (std::string path = getenv_or_empty(name.c_str()); !path.empty()) return path;
  for (std::string pid = read_process_status("self").parent; !pid.empty();
       pid = read_process_status(pid).parent) {
    for (const std::string& descriptor : files::list_or_empty("/proc/" + pid + "/fd")) {
      std::string path = fmt::format("/proc/{}/fd/{}", pid, descriptor);
      std::error_code ec;
      if (std::filesystem::read_symlink(path, ec).filename() == name) return path;
    }
  }
  return {};
}

// Adds the executables of the descendants that are the original.
void find_originals(const StandIn& stand_in, std::set<std::string>& executables) {
  for (const std::string& pid : files::list_or_empty("/proc")) {
    if (!is_digit(pid.front())) continue;
    const ProcessStatus process = read_process_status(pid);
    if (!process.name.starts_with(stand_in.program) || !is_own_descendant(process)) continue;
    const std::string directory = "/proc/" + pid;
    const auto words = split_nonempty<std::string>(files::read_or_empty(directory + "/cmdline"),
                                                   std::string_view("\0", 1));
    const auto is_given = [&](const std::string& word) { return contains(words, word); };
    std::error_code ec;
    const std::filesystem::path executable = std::filesystem::read_symlink(directory + "/exe", ec);
    // A script of that name, which may well call skiff, has its interpreter's executable.
    const bool is_script = !executable.filename().string().starts_with(stand_in.program);
    if (!is_script && std::ranges::all_of(stand_in.arguments, is_given) &&
        !may_be_own_executable(directory + "/exe")) {
      executables.insert(executable);
    }
  }
}

std::vector<std::string> environment_with(std::map<std::string, std::string> variables) {
  for (char** entry = environ; *entry != nullptr; ++entry) {
    std::string_view value = *entry;
    const std::string name(next_token(value, '='));
    variables.try_emplace(name, value);
  }
  std::vector<std::string> out;
  out.reserve(variables.size());
  for (const auto& [name, value] : variables) out.push_back(fmt::format("{}={}", name, value));
  return out;
}

// Returns once `child` has ended, but does not reap it. `signals` are blocked.
std::set<std::string> watch_for_originals(const StandIn& stand_in, pid_t child,
                                          const sigset_t& signals) {
  constexpr timespec kPeriod{.tv_sec = 0, .tv_nsec = 500'000'000};
  std::set<std::string> out;
  for (;;) {
    siginfo_t info{};
    const int signal = ::sigtimedwait(&signals, &info, &kPeriod);
    // A terminal's signal has reached the whole process group.
    if (signal > 0 && signal != SIGCHLD && info.si_code != SI_KERNEL) ::kill(child, signal);
    info = {};
    const int failed =
        ::waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | WNOHANG | WNOWAIT);
    if (failed != 0 || info.si_pid != 0) return out;
    find_originals(stand_in, out);
  }
}

}  // namespace

Result<int> run_with_stand_in(const StandIn& stand_in, std::vector<std::string> command) {
  SKIFF_TRY(const TempDirectory directory, TempDirectory::create("skiff-served"));
  const std::string name = service_record_variable(stand_in.program);
  const std::string record = directory.path() + "/" + name;
  // Stays open for find_service_record().
  const UniqueFd file(::open(record.c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0600));
  if (!file) return errno_error(errno, "failed to create " + record);
  std::map<std::string, std::string> variables = stand_in.variables;
  variables[name] = record;
  sigset_t signals;
  sigemptyset(&signals);
  for (const int signal : {SIGCHLD, SIGHUP, SIGINT, SIGTERM}) sigaddset(&signals, signal);
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  SKIFF_TRY(const pid_t child,
            sys::spawn_program(std::move(command), {.environment = environment_with(variables)}));
  const std::set<std::string> originals = watch_for_originals(stand_in, child, signals);
  const int exit_code = sys::wait_for_child(child);
  const auto lines = split_nonempty<std::string>(files::read_or_empty(record), "\n");
  if (!lines.empty()) {
    print_err("skiff served as {}: {}\n", stand_in.program,
              fmt::join(std::set(lines.begin(), lines.end()), ", "));
  }
  if (originals.empty() && (!lines.empty() || exit_code != 0)) return exit_code;
  const std::string problem = originals.empty()
                                  ? fmt::format("the command did not use skiff as {}; {}",
                                                stand_in.program, stand_in.remedy)
                                  : fmt::format("the command ran {} in place of skiff; {}",
                                                fmt::join(originals, " and "), stand_in.remedy);
  if (exit_code == 0) return bad_request(problem);
  print_err("warning: {}\n", problem);
  return exit_code;
}

void record_service(const std::string& program, const std::string& subject) {
  const std::string path = find_service_record(program);
  if (path.empty()) return;
  const std::string line = subject + "\n";
  const UniqueFd file(::open(path.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC));
  if (!file || ::write(file.get(), line.data(), line.size()) != std::ssize(line))
    print_err("warning: {}\n", errno_error(errno, "failed to append to " + path).message);
}

Result<void> replace_with_link(const std::filesystem::path& link,
                               const std::filesystem::path& target) {
  namespace fs = std::filesystem;
  std::error_code ec;
  if (fs::read_symlink(link, ec) == target) return {};
  // Other suites may be starting just now.
  const fs::path fresh = fmt::format("{}.new-{}", link.string(), ::getpid());
  fs::remove(fresh, ec);
  fs::create_symlink(target, fresh, ec);
  if (!ec) fs::rename(fresh, link, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + link.string());
  return {};
}

std::filesystem::path cache_directory() {
  const std::string cache = getenv_or_empty("XDG_CACHE_HOME");
  const std::string home = getenv_or_empty("HOME");
  return (cache.empty() ? (home.empty() ? "/tmp" : home) + "/.cache" : cache) + "/skiff";
}

std::filesystem::path own_executable() {
  std::error_code ec;
  return std::filesystem::read_symlink("/proc/self/exe", ec);
}

bool may_be_own_executable(const std::filesystem::path& path) {
  std::error_code ec;
  return std::filesystem::equivalent(path, "/proc/self/exe", ec) ||
         !std::filesystem::exists(path, ec);
}

}  // namespace skiff::cmdutil

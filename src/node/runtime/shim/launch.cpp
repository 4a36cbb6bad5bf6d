// Launches container processes and records their exit.
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <sched.h>
#include <algorithm>
#include <cerrno>

#include "shim/shim.hpp"
#include "shim/step_runner.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/linux/spawn.hpp"

namespace skiff::runtime::shim {
namespace {

using protocol::Frame;
using protocol::Message;
using protocol::State;
using protocol::Tag;
using protocol::Type;

constexpr int start_error_code = 128;  // CRI convention for a failed start
constexpr int execve_error_code = 255;

// The shim reads the outputs without blocking.
Result<void> open_pipes(sys::Pipe* in, sys::Pipe& out, sys::Pipe& err) {
  for (sys::Pipe* pipe : {&out, &err, in}) {
    if (!pipe) continue;
    SKIFF_TRY(*pipe, sys::make_pipe());
    if (pipe != in) ::fcntl(pipe->read_end.get(), F_SETFL, O_NONBLOCK);
  }
  return {};
}

// True for a pod with hostPID.
bool is_own_pid_namespace(const std::string& path) {
  struct stat own {};
  struct stat other {};
  return ::stat("/proc/self/ns/pid", &own) == 0 && ::stat(path.c_str(), &other) == 0 &&
         own.st_dev == other.st_dev && own.st_ino == other.st_ino;
}

bool opens_user_namespace(const Launch& launch) {
  StepReader reader(launch.steps);
  Step step{};
  std::string_view payload;
  while (reader.next(step, payload)) {
    if (step == Step::open_userns) return true;
  }
  return false;
}

// The pod's user namespace must own the PID namespace, so the shim cannot create that itself.
bool defers_pid_namespace(const Launch& launch) {
  return (launch.clone_flags & CLONE_NEWPID) != 0 && opens_user_namespace(launch);
}

bool oom_killed(const std::string& file) {
  std::string text;
  if (file.empty() || sys::real_system().read_file(file.c_str(), text) < 0) return false;
  auto at = text.find("oom_kill ");
  return at != std::string::npos && text[at + 9] != '0';
}

// The descendant of the v2 cgroup `directory` that the process is in, or else `directory`.
std::string current_cgroup(pid_t pid, const std::string& directory) {
  std::string text;
  sys::real_system().read_file(fmt::format("/proc/{}/cgroup", pid).c_str(), text);
  const std::string name = directory.substr(directory.rfind('/') + 1);
  const auto found = text.find(name + "/", ("\n" + text).find("\n0::"));
  if (name.empty() || found == std::string::npos) return directory;
  const auto begin = found + name.size();
  return directory + text.substr(begin, text.find('\n', begin) - begin);
}

}  // namespace

pid_t Shim::fork_process(const Launch& launch, UniqueFd& report,
                         std::unique_ptr<LateFork>& late_fork) {
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0) return -errno;
  report = UniqueFd(pair[0]);
  UniqueFd child_end(pair[1]);
  auto& system = sys::real_system();
  UniqueFd cgroup;
  if (!launch.cgroup_directory.empty()) {
    cgroup = UniqueFd(system.open_at(AT_FDCWD, launch.cgroup_directory.c_str(), O_PATH, 0, 0));
    if (!cgroup) return -ENOENT;
  }
  const bool deferred = defers_pid_namespace(launch);
  if (deferred || (!launch.pid_namespace.empty() && !is_own_pid_namespace(launch.pid_namespace))) {
    late_fork = LateFork::create();
    if (!late_fork) return -ENOMEM;
  }
  const std::uint64_t flags = launch.clone_flags & ~std::uint64_t{deferred ? CLONE_NEWPID : 0U};
  pid_t pid = system.fork_into(flags, cgroup.get(), nullptr);
  if (pid == 0) run_child(launch, child_end.get(), late_fork.get());
  if (const int r = late_fork ? late_fork->hide_from_children() : 0; r < 0 && pid > 0) {
    ::kill(pid, SIGKILL);
    return r;
  }
  return pid;
}

void Shim::follow_late_forks() {
  const auto follow = [](auto& process, bool abandoned) {
    const pid_t pid = process.late_fork ? process.late_fork->pid() : 0;
    if (pid == 0) return;
    process.pid = pid;
    process.late_fork.reset();
    if (abandoned) ::kill(pid, SIGKILL);  // the first signal may have reached only its creator
  };
  for (Container& c : containers_) follow(c, shutting_down_);
  for (Exec& e : execs_) follow(e, shutting_down_ || e.client == nullptr);
}

void Shim::run_child(const Launch& launch, int report, LateFork* late_fork) {
  int null = -1;
  for (int i = 0; i < 3; ++i) {
    int fd = launch.stdio[i];
    if (fd < 0 && null < 0) null = ::open("/dev/null", O_RDWR | O_CLOEXEC);
    ::dup2(fd < 0 ? null : fd, i);
  }
  StepRunner runner(sys::real_system());
  runner.set_report(report);
  runner.set_hook_socket(launch.hook_socket);
  runner.set_container_pidfd(launch.container_pidfd);
  const bool deferred = defers_pid_namespace(launch);
  if (deferred) runner.create_pid_namespace_in_userns(*late_fork);
  const bool joins = late_fork && !deferred;
  const bool copy_procfs = launch.container_pidfd < 0 && !opens_user_namespace(launch);
  if (runner.protect_null_streams() &&
      (!joins || runner.use_pid_namespace(launch.pid_namespace, copy_procfs, *late_fork)) &&
      runner.run(launch.steps)) {
    ::_exit(0);
  }
  if (runner.execve_failed()) {
    // As in runc, the process counts as started: its output has the reason.
    const std::string line = runner.error() + "\n";
    (void)!::write(STDERR_FILENO, line.data(), line.size());
    ::_exit(execve_error_code);
  }
  std::string text = "F" + runner.error();
  (void)!::write(report, text.data(), std::min<std::size_t>(text.size(), 4000));
  ::_exit(127);
}

void Shim::start(Client& client, const Message& m, std::vector<UniqueFd> descriptors) {
  std::string id(m.text(Tag::container));
  if (shutting_down_) return client.fail(m.request, "the sandbox is being stopped");
  if (id.empty() || find(id)) return client.fail(m.request, "the container was already started");
  containers_.emplace_back();
  Container& c = containers_.back();
  c.id = std::move(id);
  c.directory = m.text(Tag::directory);
  c.oom_file = m.text(Tag::oom_file);
  c.flags = m.number(Tag::flags);
  c.start_client = &client;
  c.start_request = m.request;
  c.started_at = wall_nanoseconds();
  c.log =
      std::make_unique<LogFile>(std::string(m.text(Tag::log_path)), m.number(Tag::log_max_bytes),
                                static_cast<unsigned>(m.number(Tag::log_max_files)));
  int r = c.log->open();
  if (r < 0) {
    return launch_failed(&c, nullptr,
                         "failed to open the log file " + std::string(m.text(Tag::log_path)) +
                             ": " + sys::error_text(r));
  }
  Launch launch;
  launch.clone_flags = m.number(Tag::clone_flags);
  launch.cgroup_directory = m.text(Tag::cgroup_directory);
  launch.pid_namespace = m.text(Tag::pid_namespace);
  launch.steps = m.text(Tag::steps);
  if (!descriptors.empty()) launch.hook_socket = descriptors[0].get();
  sys::Pipe in, out, err;
  const bool tty = (c.flags & protocol::flag_tty) != 0;
  const bool has_stdin = (c.flags & protocol::flag_stdin) != 0;
  const Result<void> piped = tty ? Result<void>() : open_pipes(has_stdin ? &in : nullptr, out, err);
  if (!piped) return launch_failed(&c, nullptr, piped.error().message);
  launch.stdio[0] = in.read_end.get();
  launch.stdio[1] = out.write_end.get();
  launch.stdio[2] = err.write_end.get();
  UniqueFd report;
  c.pid = fork_process(launch, report, c.late_fork);
  if (c.pid < 0) {
    r = std::exchange(c.pid, 0);
    return launch_failed(&c, nullptr, std::string("clone3: ") + sys::error_text(r));
  }
  c.input = std::move(in.write_end);
  c.report = std::make_unique<Report>(*this, std::move(report), &c, nullptr);
  loop_.watch(c.report->fd(), *c.report);
  if (!tty) watch_streams(c, std::move(out.read_end), std::move(err.read_end));
}

void Shim::watch_streams(Container& c, UniqueFd out, UniqueFd err) {
  c.out = std::make_unique<Output>(*this, c, std::move(out), "stdout");
  loop_.watch(c.out->fd(), *c.out);
  if (!err) return;
  c.err = std::make_unique<Output>(*this, c, std::move(err), "stderr");
  loop_.watch(c.err->fd(), *c.err);
}

void Shim::exec(Client& client, const Message& m, std::vector<UniqueFd> descriptors) {
  Container* c = find(m.text(Tag::container));
  if (!c || c->state != State::running) {
    return client.fail(m.request, "the container is not running");
  }
  execs_.emplace_back();
  Exec& e = execs_.back();
  e.id = m.text(Tag::exec);
  e.client = &client;
  e.request = m.request;
  e.kill_descendants = (m.number(Tag::flags) & protocol::flag_kill_descendants) != 0;
  Launch launch;
  launch.clone_flags = m.number(Tag::clone_flags);
  launch.cgroup_directory = m.text(Tag::cgroup_directory);
  launch.pid_namespace = fmt::format("/proc/{}/ns/pid", c->pid);
  UniqueFd container_pidfd(sys::real_system().pidfd_open(c->pid));
  launch.container_pidfd = container_pidfd.get();
  launch.steps = m.text(Tag::steps);
  for (std::size_t i = 0; i < descriptors.size() && i < 3; ++i) {
    launch.stdio[i] = descriptors[i].get();
  }
  UniqueFd report;
  e.pid = fork_process(launch, report, e.late_fork);
  if (e.pid == -EBUSY) {
    // systemd or Docker in the container has enabled controllers for child cgroups, so its own
    // cgroup accepts no processes. As runc does, join that of its first process.
    launch.cgroup_directory = current_cgroup(c->pid, launch.cgroup_directory);
    e.pid = fork_process(launch, report, e.late_fork);
  }
  if (e.pid < 0) {
    int r = std::exchange(e.pid, 0);
    return launch_failed(nullptr, &e, std::string("clone3: ") + sys::error_text(r));
  }
  e.report = std::make_unique<Report>(*this, std::move(report), nullptr, &e);
  loop_.watch(e.report->fd(), *e.report);
  for (std::size_t i = 3; i < descriptors.size(); ++i) hold_pipe(std::move(descriptors[i]));
}

void Shim::hold_pipe(UniqueFd read_end) {
  constexpr std::size_t max_pipes = 256;
  if (held_pipes_.size() == max_pipes) held_pipes_.pop_front();
  held_pipes_.emplace_back(loop_, std::move(read_end), held_pipes_);
}

void Shim::launched(Container* c, Exec* e) {
  if (e) {
    e->report.reset();
    Frame frame(Type::ok, e->request, e->terminal ? 1 : 0);
    frame.put(Tag::pid, static_cast<std::uint64_t>(e->pid));
    std::vector<UniqueFd> descriptors;
    if (e->terminal) descriptors.push_back(std::move(e->terminal));
    if (e->client) e->client->send(frame.finish(), std::move(descriptors));
    return;
  }
  c->report.reset();
  if (c->terminal) {
    ::fcntl(c->terminal.get(), F_SETFL, O_NONBLOCK);
    watch_streams(*c, UniqueFd(c->terminal.get()), UniqueFd());
  }
  c->state = State::running;
  c->started_at = wall_nanoseconds();
  write_record(*c, "start", false);
  if (c->start_client) c->start_client->send(status_frame(*c, Type::ok, c->start_request));
  c->start_client = nullptr;
}

void Shim::launch_failed(Container* c, Exec* e, const std::string& reason) {
  if (e) {
    if (e->client) e->client->fail(e->request, reason, 126);
    e->report.reset();
    e->client = nullptr;  // do not report its exit
    if (e->pid == 0) std::erase_if(execs_, [e](const Exec& other) { return &other == e; });
    return;
  }
  c->report.reset();
  c->message = reason;
  c->exit_code = start_error_code;
  c->state = State::exited;
  if (c->start_client) c->start_client->fail(c->start_request, reason, start_error_code);
  c->start_client = nullptr;
  finish(*c);
}

void Shim::handle_exit(Container& c, int status) {
  if (c.report) c.report->drain(true);
  if (c.state == State::exited) {  // it could not be launched, which is recorded already
    c.pid = 0;
    return;
  }
  c.state = State::exited;
  c.signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
  c.exit_code = c.signal ? 128 + c.signal : WEXITSTATUS(status);
  c.oom = oom_killed(c.oom_file);
  finish(c);
}

void Shim::handle_exit(Exec& e, int status) {
  if (e.report) e.report->drain(true);
  if (e.client) {
    int code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    Frame frame(Type::exited, 0);
    frame.put(Tag::exec, e.id).put(Tag::exit_code, static_cast<std::uint64_t>(code));
    e.client->send(frame.finish());
  }
  std::erase_if(execs_, [&e](const Exec& other) { return &other == &e; });
}

// Drains the container's output first, so that its log is complete when the exit is reported.
void Shim::finish(Container& c) {
  c.finished_at = wall_nanoseconds();
  c.late_fork.reset();
  c.kill_at = 0;
  for (auto* stream : {c.out.get(), c.err.get()}) {
    if (!stream) continue;
    stream->drain();
    stream->close();
  }
  c.input.reset();
  c.terminal.reset();
  // Write the exit record for crash recovery, notify clients, then sync it to disk.
  std::string file = c.directory + "/exit";
  bool written = write_record(c, "exit", true);
  for (auto& client : clients_) client.send(status_frame(c, Type::exited, 0));
  c.pid = 0;
  c.out.reset();
  c.err.reset();
  c.log.reset();
  if (!written) return;
  UniqueFd fd(::open(file.c_str(), O_RDONLY | O_CLOEXEC));
  if (fd) ::fdatasync(fd.get());
}

std::string Shim::status_frame(const Container& c, Type type, std::uint64_t request) {
  Frame frame(type, request);
  frame.put(Tag::container, c.id);
  frame.put(Tag::state, static_cast<std::uint64_t>(c.state));
  frame.put(Tag::pid, static_cast<std::uint64_t>(c.pid));
  frame.put(Tag::started_at, static_cast<std::uint64_t>(c.started_at));
  frame.put(Tag::finished_at, static_cast<std::uint64_t>(c.finished_at));
  frame.put(Tag::exit_code, static_cast<std::uint64_t>(c.exit_code));
  frame.put(Tag::signal, static_cast<std::uint64_t>(c.signal));
  frame.put(Tag::oom, static_cast<std::uint64_t>(c.oom ? 1 : 0));
  frame.put(Tag::message, c.message);
  return frame.finish();
}

// key=value lines; the message comes last and may have several.
bool Shim::write_record(const Container& c, const char* name, bool ended) const {
  std::string text = fmt::format("pid={}", c.pid);
  text += fmt::format("\nstarted_at={}", c.started_at);
  if (ended) {
    text += fmt::format("\nfinished_at={}", c.finished_at);
    text += fmt::format("\nexit_code={}", c.exit_code);
    text += fmt::format("\nsignal={}", c.signal);
    text += fmt::format("\noom={}", c.oom ? 1 : 0);
    text += "\nmessage=" + c.message;
  }
  text += "\n";
  // Not synced: the state directory describes processes and does not outlive a reboot.
  files::AtomicFile file(c.directory + "/" + name, ".tmp");
  return file.open() && file.write(text) && file.commit();
}

}  // namespace skiff::runtime::shim

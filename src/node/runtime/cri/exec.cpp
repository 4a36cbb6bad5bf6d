// Exec, attach, and connections to a pod's ports.
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>
#include <csignal>

#include "cri/runtime_impl.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/spawn.hpp"

namespace skiff::runtime {
namespace {

using asio::posix::stream_descriptor;
using protocol::Frame;
using protocol::Tag;
using protocol::Type;
using sys::make_pipe;
using sys::Pipe;

void set_nonblocking(const UniqueFd& fd) {
  if (fd) ::fcntl(fd.get(), F_SETFL, ::fcntl(fd.get(), F_GETFL) | O_NONBLOCK);
}

// How long after its timeout a command's children may keep its outputs open. This is the kubelet's
// default runtimeRequestTimeout.
constexpr Duration drain_timeout = 2min;

// The descriptors of an exec request. `in` becomes /dev/null if it is empty.
std::vector<UniqueFd> exec_descriptors(UniqueFd in, Pipe& out, Pipe& err) {
  std::vector<UniqueFd> all;
  all.push_back(in ? std::move(in) : UniqueFd(::open("/dev/null", O_RDONLY | O_CLOEXEC)));
  all.push_back(std::move(out.write_end));
  all.push_back(std::move(err.write_end));
  for (const Pipe* pipe : {&out, &err}) {
    set_nonblocking(pipe->read_end);
    UniqueFd copy(::fcntl(pipe->read_end.get(), F_DUPFD_CLOEXEC, 3));
    if (copy) all.push_back(std::move(copy));
  }
  return all;
}

// One output stream of exec_sync. It is read until EOF, but stored only up to a limit.
struct CapturedOutput {
  CapturedOutput(skiff::Executor executor, UniqueFd fd, std::size_t max_bytes)
      : descriptor(executor, fd.release()), limit(max_bytes), changed(executor) {}
  // Reads once, so that an endless writer does not occupy the strand.
  void read_some() {
    char buffer[65536];
    const ssize_t n = ::read(descriptor.native_handle(), buffer, sizeof buffer);
    ended = n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR);
    if (n > 0) text.append(buffer, std::min(static_cast<std::size_t>(n), limit - text.size()));
  }
  stream_descriptor descriptor;
  std::size_t limit;
  std::string text;
  bool ended = false;
  Signal changed;
};
using CapturedPtr = std::shared_ptr<CapturedOutput>;

Task<void> capture_output(CapturedPtr output) {
  while (!output->ended) {
    boost::system::error_code ec;
    co_await output->descriptor.async_wait(stream_descriptor::wait_read, error_into(ec));
    if (ec) break;
    output->read_some();
  }
  output->ended = true;
  output->changed.notify_all();
}

Task<Result<void>> wait_for_eof(CapturedPtr out, CapturedPtr err) {
  while (!out->ended) co_await out->changed.wait();
  while (!err->ended) co_await err->changed.wait();
  co_return Result<void>();
}

// Does nothing if the process has ended.
void kill_exec(ShimClient& shim, const std::string& exec_id,
               const ShimClient::ExecExit& exit_status) {
  if (exit_status.ended || exit_status.lost) return;
  Frame frame(Type::signal, shim.next_request());
  frame.put(Tag::exec, exec_id).put(Tag::signal, std::uint64_t{SIGKILL});
  shim.post(frame.finish());
  shim.forget_exec(exec_id);
}

Task<Result<int>> wait_for_exec(std::shared_ptr<ShimClient::ExecExit> exit_status) {
  while (!exit_status->ended && !exit_status->lost) co_await exit_status->changed.wait();
  if (!exit_status->ended) co_return Error{Code::unavailable, "the pod's shim exited unexpectedly"};
  co_return exit_status->exit_code;
}

// The shared part of the streams to exec'd processes and to containers.
class StreamImpl : public Stream {
 public:
  int take_stdin() override { return in.release(); }
  int take_stdout() override { return out.release(); }
  int take_stderr() override { return err.release(); }
  Result<void> resize(TerminalSize size) override {
    if (!terminal) return Error{Code::invalid, "there is no terminal to resize"};
    winsize w{};
    w.ws_col = size.width;
    w.ws_row = size.height;
    if (::ioctl(terminal.get(), TIOCSWINSZ, &w) < 0) return errno_error(errno, "TIOCSWINSZ");
    return {};
  }
  UniqueFd in, out, err, terminal;
};

class ExecStream final : public StreamImpl {
 public:
  ExecStream(std::shared_ptr<ShimClient> shim, std::string exec_id,
             std::shared_ptr<ShimClient::ExecExit> exit_status)
      : shim_(std::move(shim)),
        exec_id_(std::move(exec_id)),
        exit_status_(std::move(exit_status)) {}
  Task<Result<int>> wait() override { return wait_for_exec(exit_status_); }
  void kill() override { kill_exec(*shim_, exec_id_, *exit_status_); }

 private:
  std::shared_ptr<ShimClient> shim_;
  std::string exec_id_;
  std::shared_ptr<ShimClient::ExecExit> exit_status_;
};

Task<Result<int>> wait_container(ContainerPtr c) {
  while (c->status.state == ContainerState::running) co_await c->changed.wait();
  co_return c->status.exit_code;
}

class AttachStream final : public StreamImpl {
 public:
  explicit AttachStream(ContainerPtr c) : container_(std::move(c)) {}
  Task<Result<int>> wait() override { return wait_container(container_); }
  void kill() override {}

 private:
  ContainerPtr container_;
};

}  // namespace

Task<Result<RuntimeImpl::ExecProcess>> RuntimeImpl::start_exec(ContainerPtr c,
                                                               std::vector<std::string> command,
                                                               std::uint64_t flags,
                                                               std::vector<UniqueFd> stdio) {
  if (command.empty()) co_return Error{Code::invalid, "exec: no command"};
  SKIFF_CO_TRY(SandboxPtr sandbox, find_sandbox(c->status.sandbox_id));
  if (c->status.state != ContainerState::running || !sandbox->shim) {
    co_return Error{Code::conflict, "container \"" + c->status.id + "\" is not running"};
  }
  const bool tty = (flags & protocol::flag_tty) != 0;
  auto work = [context = container_context(*sandbox, *c), command, tty] {
    return exec_plan(context, command, tty);
  };
  SKIFF_CO_TRY(LaunchPlan plan, co_await env_.blocking->run(work));
  ExecProcess started;
  started.shim = sandbox->shim;
  if (!started.shim) co_return Error{Code::unavailable, "the pod's shim has exited"};
  auto request = started.shim->next_request();
  started.exec_id = fmt::to_string(request);
  started.exit_status = started.shim->expect_exec(started.exec_id);
  ScopeExit kill_if_cancelled(
      [&] { kill_exec(*started.shim, started.exec_id, *started.exit_status); });
  Frame frame(Type::exec, request, static_cast<std::uint16_t>(stdio.size()));
  frame.put(Tag::container, c->status.id).put(Tag::exec, started.exec_id);
  frame.put(Tag::flags, flags);
  frame.put(Tag::clone_flags, plan.clone_flags);
  frame.put(Tag::cgroup_directory, plan.cgroup_directory);
  frame.put(Tag::steps, plan.steps);
  auto response = co_await started.shim->call(request, frame.finish(), std::move(stdio));
  if (!response) {
    started.exit_status->lost = true;
    started.shim->forget_exec(started.exec_id);
    co_return response.error();
  }
  if (!(*response)->descriptors.empty()) {
    started.terminal = std::move((*response)->descriptors.front());
  }
  // From here on, the caller is responsible for killing it.
  kill_if_cancelled.release();
  co_return started;
}

Task<Result<ExecResult>> RuntimeImpl::exec_sync(std::string id, std::vector<std::string> command,
                                                Duration timeout) {
  SKIFF_CO_TRY(auto found, find_container(id));
  SKIFF_CO_TRY(Pipe out, make_pipe());
  SKIFF_CO_TRY(Pipe err, make_pipe());
  std::vector<UniqueFd> stdio = exec_descriptors(UniqueFd(), out, err);
  const std::string what = "command \"" + (command.empty() ? "" : command.front()) + "\"";
  auto started = co_await start_exec(found, std::move(command), protocol::flag_kill_descendants,
                                     std::move(stdio));
  if (!started) co_return annotate(started.error(), "failed to exec in container");
  const ScopeExit kill_if_running(
      [&] { kill_exec(*started->shim, started->exec_id, *started->exit_status); });
  auto limit = options_.exec_output_limit;
  auto captured_out =
      std::make_shared<CapturedOutput>(env_.executor, std::move(out.read_end), limit);
  auto captured_err =
      std::make_shared<CapturedOutput>(env_.executor, std::move(err.read_end), limit);
  // They end with the pipes, or when the descriptors are closed below.
  const ScopeExit close_outputs([&] {
    boost::system::error_code ignored;
    captured_out->descriptor.close(ignored);
    captured_err->descriptor.close(ignored);
  });
  tasks_.spawn("exec output", capture_output(captured_out));
  tasks_.spawn("exec output", capture_output(captured_err));
  const auto limited = [&](auto task, Duration extra) {
    if (timeout <= Duration{0}) return task;
    return with_timeout(*env_.clock, timeout + extra, what, std::move(task));
  };
  ExecResult result;
  SKIFF_CO_TRY(result.exit_code, co_await limited(wait_for_exec(started->exit_status), 0s));
  // As in containerd, the command lasts as long as a background process has one of its outputs.
  SKIFF_CO_CHECK(co_await limited(wait_for_eof(captured_out, captured_err), drain_timeout));
  result.out = std::move(captured_out->text);
  result.err = std::move(captured_err->text);
  co_return result;
}

Task<Result<std::unique_ptr<Stream>>> RuntimeImpl::exec(std::string id, ExecRequest request) {
  SKIFF_CO_TRY(auto found, find_container(id));
  Pipe in;
  Pipe out;
  Pipe err;
  std::vector<UniqueFd> stdio;
  if (!request.tty) {
    SKIFF_CO_TRY(out, make_pipe());
    SKIFF_CO_TRY(err, make_pipe());
    if (request.stdin_open) {
      SKIFF_CO_TRY(in, make_pipe());
    }
    stdio = exec_descriptors(std::move(in.read_end), out, err);
  }
  const std::uint64_t flags = request.tty ? std::uint64_t{protocol::flag_tty} : 0;
  auto started = co_await start_exec(found, std::move(request.command), flags, std::move(stdio));
  if (!started) co_return annotate(started.error(), "failed to exec in container");
  auto stream = std::make_unique<ExecStream>(started->shim, started->exec_id, started->exit_status);
  if (request.tty) {
    stream->terminal = std::move(started->terminal);
    set_nonblocking(stream->terminal);
    stream->out = UniqueFd(::fcntl(stream->terminal.get(), F_DUPFD_CLOEXEC, 3));
    if (request.stdin_open) {
      stream->in = UniqueFd(::fcntl(stream->terminal.get(), F_DUPFD_CLOEXEC, 3));
    }
  } else {
    stream->in = std::move(in.write_end);
    stream->out = std::move(out.read_end);
    stream->err = std::move(err.read_end);
    set_nonblocking(stream->in);
  }
  co_return std::unique_ptr<Stream>(std::move(stream));
}

Task<Result<std::unique_ptr<Stream>>> RuntimeImpl::attach(std::string id, bool with_stdin) {
  SKIFF_CO_TRY(ContainerPtr c, find_container(id));
  auto found_sandbox = find_sandbox(c->status.sandbox_id);
  auto shim = found_sandbox ? (*found_sandbox)->shim : nullptr;
  if (!shim || c->status.state != ContainerState::running) {
    co_return Error{Code::conflict, "container \"" + id + "\" is not running"};
  }
  const bool tty = c->status.config.tty;
  SKIFF_CO_TRY(Pipe out, make_pipe());
  SKIFF_CO_TRY(Pipe err, make_pipe());
  std::vector<UniqueFd> sinks;
  sinks.push_back(std::move(out.write_end));
  if (!tty) sinks.push_back(std::move(err.write_end));
  auto request = shim->next_request();
  Frame frame(Type::attach, request, static_cast<std::uint16_t>(sinks.size()));
  frame.put(Tag::container, id);
  if (!with_stdin) frame.put(Tag::flags, std::uint64_t{protocol::flag_keep_stdin});
  SKIFF_CO_TRY(auto response, co_await shim->call(request, frame.finish(), std::move(sinks)));
  auto stream = std::make_unique<AttachStream>(c);
  stream->out = std::move(out.read_end);
  set_nonblocking(stream->out);
  if (!tty) {
    stream->err = std::move(err.read_end);
    set_nonblocking(stream->err);
  }
  auto& received = response->descriptors;
  if (!received.empty()) {
    if (tty) stream->terminal = UniqueFd(::fcntl(received.front().get(), F_DUPFD_CLOEXEC, 3));
    if (with_stdin && c->status.config.stdin_open) stream->in = std::move(received.front());
    set_nonblocking(stream->in);
  }
  co_return std::unique_ptr<Stream>(std::move(stream));
}

Task<Result<int>> RuntimeImpl::dial(std::string sandbox_id, std::uint16_t port) {
  SKIFF_CO_TRY(auto found, find_sandbox(sandbox_id));
  auto shim = found->shim;
  if (!shim) co_return Error{Code::unavailable, "the pod is not running"};
  Error last_error{Code::unavailable, ""};
  for (std::uint64_t family : {4U, 6U}) {
    auto request = shim->next_request();
    Frame frame(Type::dial, request);
    frame.put(Tag::port, std::uint64_t{port}).put(Tag::flags, family);
    auto response = co_await shim->call(request, frame.finish());
    if (!response || (*response)->descriptors.empty()) {
      if (!response) last_error = response.error();
      continue;
    }
    stream_descriptor socket(env_.executor, (*response)->descriptors.front().release());
    boost::system::error_code ec;
    co_await socket.async_wait(stream_descriptor::wait_write, error_into(ec));
    int error = 0;
    socklen_t size = sizeof error;
    ::getsockopt(socket.native_handle(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (!ec && error == 0) co_return socket.release();
    last_error = errno_error(error, "connect");
  }
  last_error.code = Code::unavailable;
  last_error.message =
      fmt::format("failed to connect to localhost:{} inside the pod: {}", port, last_error.message);
  co_return last_error;
}

}  // namespace skiff::runtime

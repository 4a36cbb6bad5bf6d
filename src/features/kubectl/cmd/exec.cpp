// kubectl exec and attach: connects the terminal or pipes to a process in a container.
#include <fcntl.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <csignal>

#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

constexpr int kStdin = 0;
constexpr int kStdout = 1;
constexpr int kStderr = 2;
constexpr int kStatus = 3;
constexpr int kResize = 4;

// Puts the terminal in raw mode, so that every key reaches the remote process.
class RawTerminal {
 public:
  explicit RawTerminal(bool enable) {
    if (!enable || ::tcgetattr(STDIN_FILENO, &saved_) != 0) return;
    termios raw = saved_;
    ::cfmakeraw(&raw);
    changed_ = ::tcsetattr(STDIN_FILENO, TCSANOW, &raw) == 0;
  }
  ~RawTerminal() {
    if (changed_) ::tcsetattr(STDIN_FILENO, TCSANOW, &saved_);
  }
  RawTerminal(const RawTerminal&) = delete;
  RawTerminal& operator=(const RawTerminal&) = delete;

 private:
  termios saved_{};
  bool changed_ = false;
};

Task<void> send_terminal_size(http::Channels* channels, Executor executor) {
  asio::signal_set resized(executor, SIGWINCH);
  for (;;) {
    winsize size{};
    if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0) {
      const Value message = Value::object({{"Width", size.ws_col}, {"Height", size.ws_row}});
      if (!co_await channels->write(kResize, api::to_json(message))) co_return;
    }
    co_await resized.async_wait(asio::use_awaitable);
  }
}

Task<void> send_input(http::Channels* channels, Input* input) {
  for (;;) {
    std::string bytes = co_await input->read();
    if (bytes.empty()) break;
    if (!co_await channels->write(kStdin, std::move(bytes))) co_return;
  }
  (void)co_await channels->write(http::kCloseChannel, std::string(1, char{kStdin}));
}

// Extracts the exit code from the final Status message.
Result<int> exit_code_of(const std::string& text, bool quiet) {
  const auto document = api::parse_json(text);
  if (!document) return 0;
  const api::metav1::Status status(*document);
  if (status.status() == "Success") return 0;
  for (const auto cause : status.details().causes()) {
    if (cause.reason() != "ExitCode") continue;
    const auto& code = cause.message();
    if (!quiet) print_err("command terminated with exit code {}\n", code);
    return std::atoi(std::string(code).c_str());
  }
  return Error{Code::internal, status.message()};
}

Task<Result<int>> copy_output(http::Channels* channels, Output* out) {
  std::string status;
  for (;;) {
    auto chunk = co_await channels->next();
    if (!chunk && chunk.error().code == Code::canceled) break;
    if (!chunk) co_return chunk.error();
    if (chunk->channel == kStatus) status += chunk->bytes;
    const bool is_stderr = chunk->channel == kStderr;
    if (!is_stderr && chunk->channel != kStdout) continue;
    if (out->sink && !is_stderr) {
      SKIFF_CO_CHECK(out->sink(chunk->bytes));
      continue;
    }
    write_unescaped(is_stderr ? stderr : stdout,
                    out->raw ? chunk->bytes : escape_controls(chunk->bytes));
  }
  if (status.empty()) co_return 0;
  co_return exit_code_of(status, out->quiet);
}

struct Streams {
  bool input = false;
  bool terminal = false;
};

// Attaches if there is no command.
Task<Result<int>> run_streams(Session* s, std::string pod, std::vector<std::string> command,
                              Streams streams, Input* input, Output* output) {
  http::Query query;
  if (!s->request.container.empty()) query.add("container", s->request.container);
  if (streams.input) query.add("stdin", "true");
  query.add("stdout", "true");
  query.add(streams.terminal ? "tty" : "stderr", "true");
  for (const std::string& argument : command) query.add("command", argument);
  const client::Ref ref = client::resources::kPods.at(s->ns, pod);
  std::string path =
      client::path_of(ref.sub(command.empty() ? "attach" : "exec")) + "?" + query.to_string();
  SKIFF_CO_TRY(const auto channels,
               co_await open_channels(s, std::move(path), "v5.channel.k8s.io"));
  TaskGroup group(s->env.executor);
  Result<int> code = 0;
  {
    const RawTerminal raw(streams.terminal && ::isatty(STDIN_FILENO) == 1);
    if (streams.terminal) group.spawn("size", send_terminal_size(channels.get(), s->env.executor));
    if (streams.input) group.spawn("input", send_input(channels.get(), input));
    code = co_await copy_output(channels.get(), output);
  }
  co_await group.cancel_and_join();
  co_return code;
}

Task<Result<int>> connect_terminal(Session* s, std::vector<std::string> command) {
  SKIFF_CO_TRY(const std::string pod, co_await find_pod(s, s->request.arguments[0]));
  SKIFF_CO_CHECK(co_await choose_container(s, pod));
  Streams streams{s->request.options.interactive, s->request.options.tty};
  if (streams.terminal && ::isatty(STDIN_FILENO) != 1) {
    print_err("Unable to use a TTY - input is not a terminal or the right kind of file\n");
    streams.terminal = false;
  }
  Input input(s->env.executor);
  Output output;
  co_return co_await run_streams(s, pod, std::move(command), streams, &input, &output);
}

}  // namespace

Input::Input(Executor executor) : descriptor_(executor) {
  const int fd = ::dup(STDIN_FILENO);
  if (fd < 0) return;
  flags_ = ::fcntl(fd, F_GETFL);
  boost::system::error_code ec;
  descriptor_.assign(fd, ec);  // a regular file cannot be waited for, and need not be
  if (!ec) return;
  ::close(fd);
  is_regular_file_ = true;
}

Input::Input(Executor executor, std::function<std::string()> source)
    : descriptor_(executor), source_(std::move(source)) {}

// The flags are shared with the shell that started us.
Input::~Input() {
  if (descriptor_.is_open()) ::fcntl(STDIN_FILENO, F_SETFL, flags_);
}

Task<std::string> Input::read() {
  std::string buffer(32 * 1024, '\0');
  if (source_) co_return source_();
  if (is_regular_file_) {
    const ssize_t n = ::read(STDIN_FILENO, buffer.data(), buffer.size());
    buffer.resize(n > 0 ? static_cast<std::size_t>(n) : 0);
    co_return buffer;
  }
  if (!descriptor_.is_open()) co_return std::string();
  boost::system::error_code ec;
  const std::size_t n = co_await descriptor_.async_read_some(asio::buffer(buffer), error_into(ec));
  buffer.resize(ec ? 0 : n);
  co_return buffer;
}

Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* s, std::string path,
                                                            std::string protocol) {
  auto upgrade = [s, path](http::Headers headers) {
    return cmdutil::open_stream(&s->client, {.url = path, .headers = headers, .timeout = 60s}, 101);
  };
  SKIFF_CO_TRY(auto socket,
               co_await http::WebSocket::connect(s->env, std::move(upgrade), std::move(protocol)));
  co_return http::message_channels(s->env, std::move(socket), {});
}

Task<Result<int>> run_in_pod(Session* s, std::string pod, std::vector<std::string> command,
                             Input* input, Output* output) {
  return run_streams(s, std::move(pod), std::move(command), {.input = input != nullptr}, input,
                     output);
}

Task<Result<int>> run_exec(Session* s) {
  std::vector<std::string> command = s->request.after_dashes;
  if (s->request.arguments.empty()) {
    co_return Error{Code::bad_request, "pod or type/name must be specified"};
  }
  if (s->request.arguments.size() > 1 || command.empty()) {
    co_return Error{Code::bad_request,
                    "exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] "
                    "instead"};
  }
  co_return co_await connect_terminal(s, command);
}

Task<Result<int>> run_attach(Session* s) {
  if (s->request.arguments.empty()) {
    co_return Error{Code::bad_request, "at least 1 argument is required for attach"};
  }
  co_return co_await connect_terminal(s, std::vector<std::string>());
}

}  // namespace skiff::kubectl

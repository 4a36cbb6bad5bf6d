// kubectl exec and attach: connects the terminal or pipes to a process in a container.
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <csignal>

#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/program/cmdutil/standard_input.hpp"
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
    for (const int number : {SIGHUP, SIGINT, SIGQUIT, SIGPIPE, SIGTERM}) {
      handlers_.emplace_back(number, std::signal(number, restore_and_raise));
      if (handlers_.back().second == SIG_IGN) std::signal(number, SIG_IGN);
    }
  }
  ~RawTerminal() {
    if (changed_) ::tcsetattr(STDIN_FILENO, TCSANOW, &saved_);
    for (const auto& [number, handler] : handlers_) std::signal(number, handler);
  }
  RawTerminal(const RawTerminal&) = delete;
  RawTerminal& operator=(const RawTerminal&) = delete;

 private:
  static void restore_and_raise(int number) {
    ::tcsetattr(STDIN_FILENO, TCSANOW, &saved_);
    std::signal(number, SIG_DFL);
    std::raise(number);
  }

  static inline termios saved_{};
  std::vector<std::pair<int, void (*)(int)>> handlers_;  // to restore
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

// Sets `failure` if the input cannot be read. copy_output() notices a lost connection.
Task<void> send_input(http::Channels* channels, Input input, std::optional<Error>* failure) {
  for (;;) {
    Result<std::string> bytes = co_await input();
    if (!bytes) *failure = unavailable(bytes.error().message);
    if (!bytes || bytes->empty()) break;
    if (!co_await channels->write(kStdin, std::move(*bytes))) co_return;
  }
  (void)co_await channels->write(http::kCloseChannel, std::string(1, char{kStdin}));
}

// Extracts the exit code from the final Status message.
Result<int> exit_code_of(const std::string& text) {
  const auto document = api::parse_json(text);
  if (!document) return unavailable("the connection ended before the command's exit code arrived");
  const api::metav1::Status status(*document);
  if (status.status() == "Success") return 0;
  for (const auto cause : status.details().causes()) {
    const int code = parse_integer<std::uint8_t>(cause.message()).value_or(0);
    if (cause.reason() == "ExitCode" && code != 0) return code;
  }
  return unavailable(status.message().empty() ? "invalid exit status: " + text
                                              : std::string(status.message()));
}

Task<Result<int>> copy_output(http::Channels* channels, Output* out) {
  std::string status;
  while (const auto chunk = co_await channels->next()) {
    if (chunk->channel == kStatus) status += chunk->bytes;
    if (chunk->bytes.empty() || (chunk->channel != kStdout && chunk->channel != kStderr)) continue;
    if (out->sink && chunk->channel == kStdout) {
      SKIFF_CO_CHECK(out->sink(chunk->bytes));
      continue;
    }
    std::FILE* const stream = chunk->channel == kStdout ? stdout : stderr;
    write_unescaped(stream, out->raw ? chunk->bytes : escape_controls(chunk->bytes));
    SKIFF_CO_CHECK(flush_output(stream));
  }
  // The Status follows all output, so it alone tells whether that is complete.
  co_return exit_code_of(status);
}

struct Streams {
  Input input;  // may be empty
  bool terminal = false;
};

// Attaches if there is no command.
Task<Result<int>> run_streams(Session* s, PodContainer target, std::vector<std::string> command,
                              Streams streams, Output* output) {
  http::Query query;
  query.add("container", target.name);
  if (streams.input) query.add("stdin", "true");
  query.add("stdout", "true");
  query.add(streams.terminal ? "tty" : "stderr", "true");
  for (const std::string& argument : command) query.add("command", argument);
  std::string path = client::path_of(target.pod_ref().sub(command.empty() ? "attach" : "exec")) +
                     "?" + query.to_string();
  SKIFF_CO_TRY(const auto channels,
               co_await open_channels(s, std::move(path), "v5.channel.k8s.io"));
  TaskGroup group(s->env.executor);
  Result<int> code = 0;
  std::optional<Error> input_failure;
  {
    const RawTerminal raw(streams.terminal);
    if (streams.terminal) group.spawn("size", send_terminal_size(channels.get(), s->env.executor));
    if (streams.input)
      group.spawn("input", send_input(channels.get(), streams.input, &input_failure));
    code = co_await copy_output(channels.get(), output);
  }
  co_await group.cancel_and_join();
  if (input_failure) co_return *input_failure;
  if (code && *code != 0 && !output->quiet)
    print_err("command terminated with exit code {}\n", *code);
  co_return code;
}

// A terminal needs -i.
Streams standard_streams(const Session& s, bool wants_terminal) {
  if (!s.request.options.interactive) return {};
  const bool terminal = wants_terminal && ::isatty(STDIN_FILENO) == 1;
  if (wants_terminal && !terminal && !s.request.options.quiet) {
    print_err("Unable to use a TTY - input is not a terminal or the right kind of file\n");
  }
  return {std::bind_front(cmdutil::read_standard_input, s.env.executor), terminal};
}

}  // namespace

Task<Result<int>> run_in_pod(Session* s, PodContainer target, std::vector<std::string> command,
                             Input input, Output* output) {
  return run_streams(s, std::move(target), std::move(command), {std::move(input)}, output);
}

Task<Result<int>> attach_to(Session* s, PodContainer target) {
  const Options& o = s->request.options;
  // The container decides whether there is a terminal.
  const bool has_terminal = std::ranges::any_of(
      all_containers_of(*target.pod), [&](auto c) { return c.name() == target.name && c.tty(); });
  if (o.tty && !has_terminal && !o.quiet) {
    print_err("error: Unable to use a TTY - container {} did not allocate one\n", target.name);
  }
  const Streams streams = standard_streams(*s, has_terminal);
  if (!o.quiet) {
    print_err(
        "The container's log records this session, including any secrets that it shows.\n"
        "If you don't see a command prompt, try pressing enter.\n");
  }
  Output output;
  co_return co_await run_streams(s, target, std::vector<std::string>(), streams, &output);
}

Task<Result<int>> run_exec(Session* s) {
  const Request& r = s->request;
  if (r.arguments.empty()) co_return bad_request("pod or type/name must be specified");
  if (r.arguments.size() > 1) {
    co_return bad_request(
        "exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead");
  }
  if (r.after_dashes.empty())
    co_return bad_request("you must specify at least one command for the container");
  SKIFF_CO_TRY(const PodContainer target,
               co_await find_live_container(s, r.arguments[0], "exec into"));
  Output output;
  co_return co_await run_streams(s, target, r.after_dashes, standard_streams(*s, r.options.tty),
                                 &output);
}

Task<Result<int>> run_attach(Session* s) {
  const auto& arguments = s->request.arguments;
  if (arguments.empty()) co_return bad_request("at least 1 argument is required for attach");
  SKIFF_CO_TRY(const PodContainer target,
               co_await find_live_container(s, join(arguments, "/"), "attach"));
  co_return co_await attach_to(s, target);
}

}  // namespace skiff::kubectl

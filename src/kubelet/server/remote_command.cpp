#include "server/remote_command.hpp"

#include "skiff/api/codec.hpp"

namespace skiff::kubelet {

using api::Value;
using http::Channels;

namespace {

// How long to wait for output after exit. Terminals deliver it late, and child processes may keep
// the pipe open indefinitely.
constexpr Duration kOutputDrainTimeout = 100ms;
constexpr std::size_t kMaxSize = 1024;

Value status_of(std::string_view status) {
  Value out = Value::object();
  out.set("metadata", Value::object());
  out.set("status", std::string(status));
  return out;
}

Value with_cause(Value status, std::string reason, std::string message) {
  Value cause = Value::object();
  if (!reason.empty()) cause.set("reason", std::move(reason));
  cause.set("message", std::move(message));
  Value details = Value::object();
  details.set("causes", Value::array({std::move(cause)}));
  status.set("details", std::move(details));
  return status;
}

}  // namespace

Value exit_status(int code) {
  if (code == 0) return status_of("Success");
  const std::string number = std::to_string(code);
  Value status = status_of("Failure");
  status.set("message", "command terminated with non-zero exit code: exit status " + number);
  status.set("reason", "NonZeroExitCode");
  return with_cause(std::move(status), "ExitCode", number);
}

Value failure_status(const std::string& reason) {
  Value status = status_of("Failure");
  status.set("message", "Internal error occurred: " + reason);
  status.set("reason", "InternalError");
  status.set("code", 500);
  return with_cause(std::move(status), "", reason);
}

std::optional<runtime::TerminalSize> SizeReader::feed(std::string_view bytes) {
  pending_ += bytes;
  std::optional<runtime::TerminalSize> size;
  for (std::size_t end = pending_.find('}'); end != std::string::npos; end = pending_.find('}')) {
    const auto document = api::parse_json(std::string_view(pending_).substr(0, end + 1));
    pending_.erase(0, end + 1);
    if (!document) continue;
    const auto side = [&](std::string_view name) {
      return static_cast<std::uint16_t>(
          std::clamp<std::int64_t>((*document)[name].as_int(), 0, UINT16_MAX));
    };
    size = runtime::TerminalSize{side("Width"), side("Height")};
  }
  if (pending_.size() > kMaxSize) pending_.clear();
  return size;
}

RemoteCommand::RemoteCommand(Env env, RemoteChannels channels, Mode mode)
    : env_(env),
      channels_(std::move(channels)),
      mode_(mode),
      output_done_(env.executor),
      tasks_(env.executor) {}

Task<void> RemoteCommand::run(Start start, Task<void> stop) {
  auto started = co_await std::move(start);
  if (started) {
    process_ = std::move(*started);
    input_.emplace(env_.executor, process_->take_stdin());
    out_.emplace(env_.executor, process_->take_stdout(), channels_.of(Role::out));
    err_.emplace(env_.executor, process_->take_stderr(), channels_.of(Role::err));
    for (Output* output : {&*out_, &*err_}) {
      if (!output->descriptor.is_open()) continue;
      ++open_outputs_;
      tasks_.spawn("remote output", pass_on(output));
    }
    tasks_.spawn("remote end", wait_for_exit());
  } else {
    const std::string verb = mode_ == Mode::exec ? "executing command in" : "attaching to";
    tasks_.spawn("remote end", report(failure_status("error " + verb +
                                                     " container: " + started.error().message)));
  }
  co_await race(listen(), std::move(stop));
  tasks_.cancel();
  co_await tasks_.join();
}

// Reads until the client closes the connection or disconnects.
Task<void> RemoteCommand::listen() {
  for (;;) {
    auto event = co_await channels_.link->next();
    if (!event) co_return;
    if (!input_) continue;  // the process could not be started
    if (event->channel == channels_.of(Role::in)) {
      if (event->type == Channels::Event::Type::ended) {
        input_->close();
        if (mode_ == Mode::attach) tasks_.spawn("remote end", finish(exit_status(0)));
      }
      // Waiting for the write applies backpressure to the client.
      if (event->type == Channels::Event::Type::data && input_->is_open()) {
        const bool taken = co_await input_->write(std::move(event->bytes));
        if (!taken) input_->close();
      }
    } else if (event->channel == channels_.of(Role::resize)) {
      const auto size = sizes_.feed(event->bytes);
      if (size) (void)process_->resize(*size);  // fails without a terminal, where it means nothing
    }
  }
}

Task<void> RemoteCommand::pass_on(Output* output) {
  bool silent = false;  // for a while, after the end of the process
  for (;;) {
    auto bytes = output->descriptor.read_now();
    if (bytes && bytes->empty()) break;
    if (bytes) {
      silent = false;
      if (!output->channel) continue;
      const Result<void> sent = co_await channels_.link->write(*output->channel, std::move(*bytes));
      if (!sent) break;
    } else if (silent) {
      break;
    } else if (over_) {
      co_await race(output->descriptor.readable(), env_.clock->sleep_for(kOutputDrainTimeout));
      silent = true;
    } else {
      co_await output->descriptor.readable();
    }
  }
  // A process that keeps writing gets EPIPE.
  output->descriptor.close();
  --open_outputs_;
  output_done_.notify_all();
}

Task<void> RemoteCommand::wait_for_exit() {
  const Result<int> code = co_await process_->wait();
  Value status =
      code ? exit_status(mode_ == Mode::exec ? *code : 0) : failure_status(code.error().message);
  co_await finish(std::move(status));
}

Task<void> RemoteCommand::finish(Value status) {
  if (std::exchange(over_, true)) co_return;
  out_->descriptor.wake();
  err_->descriptor.wake();
  while (open_outputs_ > 0) co_await output_done_.wait();
  co_await report(std::move(status));
}

Task<void> RemoteCommand::report(Value status) {
  const auto channel = channels_.of(Role::status);
  const bool good = status["status"].as_string() == "Success";
  std::string text = channels_.status_documents ? api::to_json(status)
                     : good                     ? std::string()
                                                : status["message"].as_string();
  if (channel && !text.empty()) co_await channels_.link->write(*channel, std::move(text));
  for (const Role role : {Role::out, Role::err, Role::status}) {
    const auto number = channels_.of(role);
    if (number) co_await channels_.link->finish(*number);
  }
  co_await channels_.link->close();
}

}  // namespace skiff::kubelet

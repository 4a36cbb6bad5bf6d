#include "server/remote_command.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

using http::Channels;

namespace {

// How long to wait for output that has no EOF to end it. Terminals deliver it late.
constexpr Duration kOutputDrainTimeout = 100ms;
constexpr std::size_t kMaxResizeMessageBytes = 1024;

CommandStatus status_of(std::string_view result) {
  CommandStatus status;
  status.edit().metadata();
  status.edit().set_status(result);
  return status;
}

}  // namespace

CommandStatus exit_status(int code) {
  if (code == 0) return status_of("Success");
  const std::string number = fmt::to_string(code);
  CommandStatus status = status_of("Failure");
  status.edit()
      .set_message("command terminated with non-zero exit code: exit status " + number)
      .set_reason("NonZeroExitCode");
  status.edit().details().causes().add().set_reason("ExitCode").set_message(number);
  return status;
}

CommandStatus failure_status(const std::string& reason) {
  CommandStatus status = status_of("Failure");
  status.edit()
      .set_message("Internal error occurred: " + reason)
      .set_reason("InternalError")
      .set_code(500);
  status.edit().details().causes().add().set_message(reason);
  return status;
}

std::optional<runtime::TerminalSize> TerminalSizeReader::feed(std::string_view bytes) {
  pending_ += lower(bytes);  // Go reads the keys in any case, and web terminals rely on it
  std::optional<runtime::TerminalSize> size;
  for (std::size_t end = pending_.find('}'); end != std::string::npos; end = pending_.find('}')) {
    const auto document = api::parse_json(std::string_view(pending_).substr(0, end + 1));
    pending_.erase(0, end + 1);
    if (!document) continue;
    const auto side = [&](std::string_view name) {
      return static_cast<std::uint16_t>(
          std::clamp<std::int64_t>((*document)[name].as_int(), 0, UINT16_MAX));
    };
    size = runtime::TerminalSize{side("width"), side("height")};
  }
  if (pending_.size() > kMaxResizeMessageBytes) pending_.clear();
  return size;
}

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
      tasks_.spawn("remote output", copy_output(output));
    }
    tasks_.spawn("remote end", wait_for_exit());
  } else {
    const std::string verb = mode_ == Mode::exec ? "executing command in" : "attaching to";
    tasks_.spawn(
        "remote end",
        send_status(failure_status("error " + verb + " container: " + started.error().message)));
  }
  co_await race(read_client(), std::move(stop));
  co_await tasks_.cancel_and_join();
}

// Reads until the client closes the connection or disconnects.
Task<void> RemoteCommand::read_client() {
  for (;;) {
    auto event = co_await channels_.link->next();
    if (!event) co_return;
    if (!input_) continue;  // the process could not be started
    if (event->channel == channels_.of(Role::in)) {
      if (event->type == Channels::Event::Type::ended) {
        input_->close();
        if (mode_ == Mode::attach) tasks_.spawn("remote end", finish(exit_status(0), Until::idle));
      }
      // Waiting for the write applies backpressure to the client.
      if (event->type == Channels::Event::Type::data && input_->is_open()) {
        if (!co_await input_->write(std::move(event->bytes))) input_->close();
      }
    } else if (event->channel == channels_.of(Role::resize)) {
      const auto size = sizes_.feed(event->bytes);
      if (size) (void)process_->resize(*size);  // fails without a terminal, where it means nothing
    }
  }
}

Task<void> RemoteCommand::copy_output(Output* output) {
  bool drained = false;  // no output came for a while after the exit
  for (;;) {
    auto bytes = output->descriptor.read_now();
    if (bytes && bytes->empty()) break;
    if (bytes) {
      drained = false;
      if (!output->channel) continue;
      if (!co_await channels_.link->write(*output->channel, std::move(*bytes))) break;
    } else if (drained) {
      break;
    } else if (draining_) {
      co_await race(output->descriptor.readable(), env_.clock->sleep_for(kOutputDrainTimeout));
      drained = true;
    } else {
      co_await output->descriptor.readable();
    }
  }
  output->descriptor.close();
  --open_outputs_;
  output_done_.notify_all();
}

Task<void> RemoteCommand::wait_for_exit() {
  const Result<int> code = co_await process_->wait();
  CommandStatus status =
      code ? exit_status(mode_ == Mode::exec ? *code : 0) : failure_status(code.error().message);
  // As in containerd, the client also gets the output of the command's background processes.
  const bool pipes = code && mode_ == Mode::exec && !channels_.terminal;
  co_await finish(std::move(status), pipes ? Until::eof : Until::idle);
}

Task<void> RemoteCommand::finish(CommandStatus status, Until until) {
  if (std::exchange(finishing_, true)) co_return;
  draining_ = until == Until::idle;
  out_->descriptor.wake();
  err_->descriptor.wake();
  while (open_outputs_ > 0) co_await output_done_.wait();
  co_await send_status(std::move(status));
}

Task<void> RemoteCommand::send_status(CommandStatus status) {
  const auto channel = channels_.of(Role::status);
  const bool succeeded = status->status() == "Success";
  std::string text = channels_.json_status ? api::to_json(status.json())
                     : succeeded           ? std::string()
                                           : status->message();
  // If the client has disconnected, nobody is left to tell, and the link must still be closed.
  if (channel && !text.empty()) (void)co_await channels_.link->write(*channel, std::move(text));
  for (const Role role : {Role::out, Role::err, Role::status}) {
    const auto number = channels_.of(role);
    if (number) (void)co_await channels_.link->finish(*number);
  }
  co_await channels_.link->close();
}

}  // namespace skiff::kubelet

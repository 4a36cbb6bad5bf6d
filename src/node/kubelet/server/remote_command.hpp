// The kubelet's side of exec and attach: relays streams between a client and a container process.
//
// Source: Kubernetes' remote command protocols v1 to v5 (KEP-4006). Channels: 0 stdin, 1 stdout, 2
// stderr, 3 exit status, 4 terminal resize.
#pragma once

#include <array>
#include <memory>
#include <optional>
#include <string>

#include "server/descriptor.hpp"
#include "skiff/api/editor.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/http/channels.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

enum class Role : std::uint8_t { in, out, err, status, resize };
constexpr std::size_t kRoles = 5;

struct RemoteChannels {
  std::unique_ptr<http::Channels> link;
  // By role; absent: the client did not ask for it.
  std::array<std::optional<std::uint32_t>, kRoles> numbers;
  // Report the exit as a JSON Status (v4 and later). Otherwise only errors are sent, as text.
  bool json_status = true;
  bool terminal = false;

  std::optional<std::uint32_t> of(Role role) const {
    return numbers[static_cast<std::size_t>(role)];
  }
};

using CommandStatus = api::Document<api::metav1::Status>;
// The Status for an exit code, and for a process that could not be run.
CommandStatus exit_status(int code);
CommandStatus failure_status(const std::string& reason);

// Parses terminal resize messages: a stream of JSON documents, split arbitrarily.
class TerminalSizeReader {
 public:
  // Returns the size in the last message that `bytes` completes, if any.
  std::optional<runtime::TerminalSize> feed(std::string_view bytes);

 private:
  std::string pending_;
};

class RemoteCommand {
 public:
  using Start = Task<Result<std::unique_ptr<runtime::Stream>>>;

  enum class Mode : std::uint8_t {
    exec,         // reports the exit code to the client
    attach,       // stdin stays open; the client's EOF ends the session
    attach_once,  // the client's EOF closes stdin, and it waits for the output
  };

  RemoteCommand(Env env, RemoteChannels channels, Mode mode)
      : env_(env),
        channels_(std::move(channels)),
        mode_(mode),
        output_done_(env.executor),
        tasks_(env.executor) {}

  // Starts the process and returns when its exit was reported, the client disconnects or `stop`
  // returns. The calling task must ignore cancellation.
  Task<void> run(Start start, Task<void> stop);

 private:
  struct Output {
    Output(Executor executor, int fd, std::optional<std::uint32_t> c)
        : descriptor(std::move(executor), fd), channel(c) {}
    Descriptor descriptor;
    std::optional<std::uint32_t> channel;  // unset if not requested
  };

  Task<void> read_client();
  Task<void> copy_output(Output* output);
  Task<void> wait_for_exit();
  enum class Until : std::uint8_t { eof, idle };
  Task<void> finish(CommandStatus status, Until until);
  Task<void> send_status(CommandStatus status);

  Env env_;
  RemoteChannels channels_;
  Mode mode_;
  std::unique_ptr<runtime::Stream> process_;
  std::optional<Descriptor> input_;
  std::optional<Output> out_;
  std::optional<Output> err_;
  bool finishing_ = false;  // finish() was called
  bool draining_ = false;   // the outputs end once they are idle, without waiting for EOF
  int open_outputs_ = 0;    // outputs that have not reached EOF
  Signal output_done_;
  TerminalSizeReader sizes_;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet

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
#include "skiff/api/value.hpp"
#include "skiff/http/channels.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

enum class Role : std::uint8_t { in, out, err, status, resize };
constexpr std::size_t kRoles = 5;

struct RemoteChannels {
  std::unique_ptr<http::Channels> link;
  // By role; absent: the client did not ask for it.
  std::array<std::optional<std::uint32_t>, kRoles> numbers;
  // How it ended is told as a Status in JSON (since v4); else as text, and only what went wrong.
  bool status_documents = true;

  std::optional<std::uint32_t> of(Role role) const {
    return numbers[static_cast<std::size_t>(role)];
  }
};

// The Status for an exit code, and for a process that could not be run.
api::Value exit_status(int code);
api::Value failure_status(const std::string& why);

// Reads what clients write about their terminal: JSON documents one after the other, in any pieces.
class SizeReader {
 public:
  // The last size that `bytes` completes.
  std::optional<runtime::TerminalSize> feed(std::string_view bytes);

 private:
  std::string pending_;
};

class RemoteCommand {
 public:
  using Start = Task<Result<std::unique_ptr<runtime::Stream>>>;

  enum class Mode : std::uint8_t {
    exec,         // the exit code is the client's business
    attach,       // the container's input stays open: a client whose own has ended is done
    attach_once,  // the container's input ends with the client's, who waits for the answer
  };

  RemoteCommand(Env env, RemoteChannels channels, Mode mode);

  // Starts the process and returns when it has ended and the client knows, or when the client has
  // gone. The calling task must be deaf to cancellation: closing the client's connection ends this.
  Task<void> run(Start start);

 private:
  struct Output {
    Output(Executor executor, int fd, std::optional<std::uint32_t> c)
        : descriptor(std::move(executor), fd), channel(c) {}
    Descriptor descriptor;
    std::optional<std::uint32_t> channel;  // absent: nobody wants it
  };

  Task<void> listen();
  Task<void> pass_on(Output* output);
  Task<void> see_it_end();
  Task<void> finish(api::Value status);
  Task<void> tell(api::Value status);

  Env env_;
  RemoteChannels channels_;
  Mode mode_;
  std::unique_ptr<runtime::Stream> process_;
  std::optional<Descriptor> input_;
  std::optional<Output> out_;
  std::optional<Output> err_;
  bool over_ = false;  // the process has ended: what it wrote is there
  int speaking_ = 0;   // outputs that are not read to their end
  Signal spoken_;
  SizeReader sizes_;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet

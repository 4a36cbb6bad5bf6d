// The node's handle on the ingress proxy process.
#pragma once

#include <functional>
#include <memory>

#include "config/frames.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::ingress {

class Process {
 public:
  using ExitHandler = std::function<void(const std::string& cause)>;

  // Starts the proxy. `on_exit` is called once with the cause, such as "exit code 1", unless this
  // object was destroyed before. The task that waits for the exit runs in `group` and outlives it.
  // It connects to backends from the network namespace at `netns_path`, or the host's for "".
  static Result<std::unique_ptr<Process>> start(Env env, TaskGroup& group,
                                                const std::string& netns_path, ExitHandler on_exit);
  // Notifies the process to shut down.
  ~Process();

  Task<Result<void>> send(ConfigFrame frame, int fd = -1) {
    return socket_.send(std::move(frame), fd);
  }

 private:
  struct Child;
  Process(Env env, int socket, std::shared_ptr<Child> child)
      : socket_(env.executor, socket), child_(std::move(child)) {}
  static Task<void> wait(std::shared_ptr<Child> child);

  FrameSocket socket_;
  std::shared_ptr<Child> child_;
};

}  // namespace skiff::ingress

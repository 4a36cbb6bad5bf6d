// The node's handle on the ingress proxy process.
#pragma once

#include <functional>
#include <memory>

#include "config/frames.hpp"
#include "skiff/base/env.hpp"

namespace skiff::ingress {

class Process {
 public:
  using Ended = std::function<void(const std::string& how)>;

  // Starts it. `ended` is called once with how it has ended, such as "exit code 1", unless this was
  // destroyed before. The task that waits for that lives in `group`, and outlives this.
  static Result<std::unique_ptr<Process>> start(Env env, TaskGroup& group, Ended ended);
  // Notifies the process to shut down.
  ~Process();

  Task<Result<void>> send(api::Value frame, int fd = -1) {
    return socket_.send(std::move(frame), fd);
  }

 private:
  struct Watched;
  Process(Env env, int socket, std::shared_ptr<Watched> watched)
      : socket_(env.executor, socket), watched_(std::move(watched)) {}
  static Task<void> wait(std::shared_ptr<Watched> watched);

  FrameSocket socket_;
  std::shared_ptr<Watched> watched_;
};

}  // namespace skiff::ingress

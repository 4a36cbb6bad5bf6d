// Streaming helpers shared by exec, attach, cp, logs and port-forward.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <string>
#include <vector>

#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/http/channels.hpp"

namespace skiff::kubectl {

// Standard input, or the strings that `source` returns until one is empty.
class Input {
 public:
  explicit Input(Executor executor);
  Input(Executor executor, std::function<std::string()> source);
  ~Input();
  Input(const Input&) = delete;
  Input& operator=(const Input&) = delete;
  Task<std::string> read();  // empty at the end

 private:
  asio::posix::stream_descriptor descriptor_;
  std::function<std::string()> source_;
  int flags_ = 0;
  bool is_regular_file_ = false;
};

// The destination of the command's standard output; this process's if `sink` is empty.
struct Output {
  std::function<Result<void>(std::string_view)> sink;
  bool quiet = false;  // do not print the exit status
  bool raw = true;     // false: escape control characters in what is printed
};

// A client's end of exec, attach and port-forward: numbered channels over a WebSocket (RFC 6455; v4
// and v5.channel.k8s.io). `path` includes the query. A rejection by the server is returned as the
// error. next() fails with Code::canceled once the server has closed the connection, and
// destruction closes it.
Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* session, std::string path,
                                                            std::string protocol);

// Runs a command in a pod's container, and returns its exit code. `input` may be null.
Task<Result<int>> run_in_pod(Session* session, std::string pod, std::vector<std::string> command,
                             Input* input, Output* output);

// The pod that "web-1", "pod/web-1" or "deployment/web" refers to; of several, the first by name.
Task<Result<std::string>> find_pod(Session* session, std::string argument);

// Sets request.container to the default container if none was named.
Task<Result<void>> choose_container(Session* session, std::string pod);

}  // namespace skiff::kubectl

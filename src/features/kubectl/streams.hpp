// Streaming helpers shared by exec, attach, cp, logs and port-forward.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "pods.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/http/channels.hpp"

namespace skiff::kubectl {

// Returns the next bytes of a command's standard input; "" at the end.
using Input = std::function<Task<Result<std::string>>()>;

using Sink = std::function<Result<void>(std::string_view)>;
// The Sink for standard output, through write_data().
Result<void> print_piece(std::string_view bytes);

// The destination of the command's standard output; this process's if `sink` is empty.
struct Output {
  Sink sink;
  bool quiet = false;  // do not print the exit status
  bool raw = true;     // false: escape control characters in what is printed
};

// A client's end of exec, attach and port-forward: numbered channels over a WebSocket (RFC 6455; v4
// and v5.channel.k8s.io). `path` includes the query. A rejection by the server is returned as the
// error. next() fails with Code::canceled once the server has closed the connection, and
// destruction closes it.
Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* session, std::string path,
                                                            std::string protocol);

// Runs a command in a container, and returns its exit code. `input` may be empty. Fails if input or
// output is lost, or if the exit code does not arrive.
Task<Result<int>> run_in_pod(Session* session, PodContainer target,
                             std::vector<std::string> command, Input input, Output* output);
// The same for the container's own process and the standard streams, as -i and -t ask.
Task<Result<int>> attach_to(Session* session, PodContainer target);

// Prints the log, as the flags of `logs` ask.
Task<Result<void>> print_log(Session* session, PodContainer source);

// Passes the body of a GET to `sink` as it arrives. Fails if it is incomplete.
Task<Result<void>> stream_body(Session* session, std::string path, Sink sink,
                               std::string accept = "application/json, */*");

}  // namespace skiff::kubectl

// The kubelet's streams: logs, and exec, attach and port-forward over WebSocket or SPDY/3.1.
//
//   /exec/NAMESPACE/POD/CONTAINER?command=C&command=ARG&input=1&output=1&error=1&tty=1
//   /attach/NAMESPACE/POD/CONTAINER?input=1&output=1&error=1&tty=1
//   /portForward/NAMESPACE/POD          with bare WebSocket also ?port=80,443
#pragma once

#include <functional>
#include <string>

#include "pod/log_reader.hpp"
#include "pod/worker.hpp"
#include "server/remote_command.hpp"
#include "server/stream_quota.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::kubelet {

bool is_stream_path(std::string_view path);

// Valid until the next co_await.
struct FoundPod {
  PodPtr pod;                   // null if the node does not have it
  PodWorker* worker = nullptr;  // null also if the pod is finished
};

class NodeStreams {
 public:
  using FindPod = std::function<FoundPod(const std::string& ns, const std::string& name)>;
  // Ignores SIGPIPE process-wide.
  NodeStreams(Env env, runtime::Runtime& runtime, FindPod find);

  // Answers a request for one of these paths.
  Task<void> handle(http::Request request, http::Exchange* exchange);
  // Answers with the log in the file `path`, of the container `id` of that pod.
  Task<void> send_log(api::NamespacedName pod, std::string id, std::string path, LogOptions options,
                      http::Exchange* exchange);

 private:
  Task<Result<void>> stream_log(std::string id, std::string path, LogOptions options,
                                http::Exchange* exchange);
  void warn_if_short(const StreamQuota& quota, const std::string& ns, const std::string& pod);
  Task<Result<void>> command(http::Request request, http::Exchange* exchange, StreamQuota* quota,
                             std::string id, bool exec);
  Task<Result<void>> forward(http::Request request, http::Exchange* exchange, StreamQuota* quota,
                             std::string uid);

  Env env_;
  runtime::Runtime& runtime_;
  FindPod find_;
  Shares memory_{0, Shares::WhenLargest::refuse, "stream_bytes"};  // StreamQuota sets its size
};

}  // namespace skiff::kubelet

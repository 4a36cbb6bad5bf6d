// A client's end of exec, attach and port-forward: numbered channels over a WebSocket (RFC 6455;
// v4 and v5.channel.k8s.io).
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

class ChannelClient {
 public:
  // `path` includes the query. A rejection by the server is returned as the error.
  static Task<Result<std::unique_ptr<ChannelClient>>> open(Session* session, std::string path,
                                                           std::string protocol);
  ~ChannelClient();

  struct Chunk {
    int channel = 0;
    std::string bytes;
  };
  // Returns the next data, or nullopt after the server's close frame. Only one task may read.
  Task<Result<std::optional<Chunk>>> next();
  // May be called by any number of tasks.
  Task<Result<void>> write(int channel, std::string bytes);
  // Half-closes `channel` (protocol v5).
  Task<Result<void>> half_close(int channel);
  void close();

 private:
  struct State;
  explicit ChannelClient(std::unique_ptr<State> state);
  Task<Result<void>> send(std::string message);
  std::unique_ptr<State> state_;
};

}  // namespace skiff::kubectl

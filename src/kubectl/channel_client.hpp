// A client's end of exec, attach and port-forward: numbered channels over a WebSocket (RFC 6455;
// v4 and v5.channel.k8s.io).
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "session.hpp"

namespace skiff::kubectl {

class ChannelClient {
 public:
  // `path` with its query. The server's refusal is the error.
  static Task<Result<std::unique_ptr<ChannelClient>>> open(Session* session, std::string path,
                                                           std::string protocol);
  ~ChannelClient();

  struct Piece {
    int channel = 0;
    std::string bytes;
  };
  // Returns the next data, or nullopt after the server's close frame. Only one task may read.
  Task<Result<std::optional<Piece>>> next();
  // By any number of tasks.
  Task<Result<void>> write(int channel, std::string bytes);
  // Nothing more comes on `channel` (v5).
  Task<Result<void>> finish(int channel);
  void close();

 private:
  struct State;
  explicit ChannelClient(std::unique_ptr<State> state);
  Task<Result<void>> send(int opcode, std::string message);
  std::unique_ptr<State> state_;
};

// One frame at the beginning of `buffer`, as a server sends it (unmasked).
struct ServerFrame {
  int opcode = 0;
  bool last = false;
  std::string bytes;
};
// Takes it off the buffer; empty while more has to arrive. bad_request: no frame, or one that is
// larger than 64 MB.
Result<std::optional<ServerFrame>> take_frame(std::string& buffer);
// A client's frame: final, and masked with `mask`.
std::string make_frame(int opcode, std::string_view bytes, std::uint32_t mask);

}  // namespace skiff::kubectl

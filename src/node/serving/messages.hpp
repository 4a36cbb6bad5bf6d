// The control protocol between a node and a serving process: JSON documents over a Unix stream
// socket, each preceded by its length, and each with an optional file descriptor.
//
// The greeting, `close` and `leave` pass between different releases, so they must not change. All
// other messages stay within one executable.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <optional>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::serving {

// The descriptors with which a process starts. Its log is a socket pair whose other end is standard
// error. It keeps the reading end for whichever node connects.
inline constexpr int kControlListener = STDIN_FILENO, kLogReader = STDOUT_FILENO;
inline constexpr std::size_t kMaxLogLineBytes = 4096;

inline constexpr std::size_t kMaxBytesToProcess = 512 * 1024 * 1024, kMaxBytesToNode = 4096;

inline constexpr Duration kHeartbeatPeriod = 1500ms;

struct Message {
  enum class Kind : std::uint8_t {
    // A process greets each node with these, in this order.
    socket,    // `name` and the descriptor. From a node: serve it, with the options in `body`.
    log,       // with kLogReader
    identity,  // `name`. From a node: the first message to a new process; see Runner::watch().
    // From a node.
    configure,  // `body`
    close,      // `name`
    complete,
    leave,
    sync,  // which the process returns
    // From a process.
    report,     // `body`
    heartbeat,  // each kHeartbeatPeriod
    unknown,
  };
  Kind kind = Kind::unknown;
  std::string name{};
  api::Value body{};
  UniqueFd descriptor{};  // only of a received message
};

// Sends a message of at most kMaxBytesToNode whole, or returns false. Does not block.
bool try_send(int socket, const Message& message, int descriptor = -1);

class MessageReader {
 public:
  explicit MessageReader(std::size_t max_bytes) : max_bytes_(max_bytes) {}
  // Does not block: returns nullopt if the next message is not complete yet. Fails with
  // Code::unavailable if the peer has closed the connection, and otherwise for a malformed message.
  Result<std::optional<Message>> read(int socket);

 private:
  std::size_t max_bytes_;
  std::string bytes_;  // of the next message, with its length
  UniqueFd descriptor_;
};

// One sender and one receiver at a time. Errors are those of MessageReader.
class MessageSocket {
 public:
  MessageSocket(const Executor& executor, UniqueFd socket, std::size_t max_received_bytes)
      : socket_(executor, socket.release()), reader_(max_received_bytes) {}

  Task<Result<void>> send(Message message, int descriptor = -1);
  Task<Result<Message>> receive();
  int native() { return socket_.native_handle(); }

 private:
  asio::posix::stream_descriptor socket_;
  MessageReader reader_;
};

}  // namespace skiff::serving

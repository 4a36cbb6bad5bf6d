// Serves HTTP/2 (RFC 9113) on one connection, connecting nghttp2 to the socket, the handlers and
// the limits. One task reads, and each request has its own task. Tasks write directly to the
// socket; a writer task sends what would block.
#pragma once

#include <nghttp2/nghttp2.h>

#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "server/connection.hpp"

namespace skiff::http {

class Http2Exchange;

class Http2 final : public Protocol {
 public:
  explicit Http2(Connection& connection);
  ~Http2() override;

  Task<void> serve() override;
  void expire() override;
  void drain() override;
  void stop() override;
  void cancel() override;

  // --- For the exchanges

  Connection& connection() noexcept { return connection_; }
  nghttp2_session* session() noexcept { return session_; }
  // Sends pending frames, as far as the socket and flow control allow.
  void send();
  bool blocked() const noexcept { return writing_; }  // the socket would block
  // The stream's share of what the socket and flow control allow.
  std::size_t send_room(std::int32_t stream);
  // Registers the exchange's new deadline.
  void watch_deadline(const Http2Exchange& exchange);
  // Pauses parsing at the next header field or piece of data, and calls exchange.authenticate().
  // Which memory limits apply to the rest of the input depends on its result.
  void defer_until_authenticated(Http2Exchange& exchange) {
    awaiting_authentication_.push_back(&exchange);
  }
  void handler_started() noexcept { ++handlers_; }
  // Sends its response. A small one waits for the end of the turn if other handlers are running.
  void handler_returned(std::size_t response_bytes);
  // An exchange's handler has returned and its stream is closed. Once for each.
  void exchange_ended();
  // Sends GOAWAY: no new requests are accepted, and the client learns which to retry.
  void go_away();
  // Closes the socket and all streams.
  void drop_connection();
  Signal& progress() noexcept { return progress_; }  // a body made progress

 private:
  struct Callbacks;  // nghttp2's callbacks

  Task<void> receive(std::span<const char> bytes);
  void update_charge() {
    constexpr std::size_t kSessionBaseBytes = 64 * 1024;
    charge_.set(session_bytes_ + unsent_.head.capacity(), kSessionBaseBytes);
  }
  IoStatus send_some();
  void append_frames(std::string& frames);
  Task<void> write_rest();
  Task<void> send_gathered();
  bool is_finished() const noexcept;
  void begin_exchange(std::int32_t stream);
  void remove_closed();
  // Counts a frame that causes work without progress. Returns false if there are too many.
  bool allow_overhead_frame();

  Connection& connection_;
  MemoryCharge charge_{connection_.memory};
  std::size_t session_bytes_ = 0;  // allocated by nghttp2
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, std::unique_ptr<Http2Exchange>> exchanges_;  // by stream
  std::vector<Http2Exchange*> ready_;  // requests ready for their handlers
  std::vector<Http2Exchange*> awaiting_authentication_;
  Outgoing unsent_;
  Signal progress_;
  std::size_t open_ = 0;            // exchanges that have not ended
  std::size_t handlers_ = 0;        // running handlers
  std::size_t gathered_bytes_ = 0;  // of the responses that wait for send_gathered()
  double overhead_frames_ = 0;      // see allow_overhead_frame
  TimePoint overhead_frames_at_{};
  bool in_nghttp2_ = false;  // inside nghttp2, which must not be re-entered to send
  bool writing_ = false;     // write_rest() runs
  bool gathering_ = false;   // send_gathered() runs
  bool dropped_ = false;
  bool canceled_ = false;
};

}  // namespace skiff::http

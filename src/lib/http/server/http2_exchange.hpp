// One stream of an HTTP/2 connection: its request, handler and response. Lives until the handler
// has returned and the stream is closed.
#pragma once

#include <memory>
#include <span>

#include "response_sender.hpp"
#include "server/http2.hpp"
#include "server/http2_messages.hpp"

namespace skiff::http {

class Http2Exchange final : public Exchange,
                            public BodyReader,
                            public Http2Stream,
                            public ResponseSender {
 public:
  Http2Exchange(Http2& http2, std::int32_t stream);

  void respond(Response response) override;
  Task<Result<void>> start(Response response) override;
  Task<Result<void>> write(Buffers part) override;
  void abort() noexcept override { aborted_ = true; }
  Task<Result<ByteStream*>> upgrade(Headers headers) override;
  bool responded() const noexcept override { return mode_ != ResponseMode::none; }
  void cancel_on_disconnect() override;
  void mark_authenticated() override { memory().mark_authenticated(); }
  void set_read_ahead(std::size_t bytes) override { read_ahead_ = bytes; }
  bool body_follows() const noexcept override {
    return streams_request_body_ && !(request_ended_ && unread_.empty());
  }
  Task<Result<std::string>> read_body() override;
  void set_trailers(Headers trailers) override {
    if (mode_ == ResponseMode::streamed) response_.headers = std::move(trailers);
  }
  Task<void> abandoned() override;
  std::size_t send_room() override { return http2_.send_room(stream_); }

  // --- For the connection

  // While the request arrives; null afterwards.
  IncomingRequest* incoming() noexcept { return incoming_.get(); }
  void charge_request();  // call after the buffered part of the request has changed
  void header_received(bool last);
  // Completes header_received() after Http2::defer_until_authenticated().
  Task<void> authenticate();
  enum class BodyData : std::uint8_t { consumed, buffered };
  BodyData body_received(std::string_view bytes);
  void request_ended();
  bool streams_request_body() const noexcept {
    return streams_request_body_;
  }  // the handler reads the body itself
  // Starts the handler, once enough of the request has arrived.
  void handle();
  // The next bytes of the response's body: how many, and whether they are the last.
  struct Read {
    std::size_t bytes = 0;
    bool last = false;
  };
  Read read_response_body(std::span<std::uint8_t> into);
  bool send_trailers();  // after the body; false: there are none

  // The response is sent, and the request still arriving.
  void responded_early();
  void closed();  // the stream was closed by either side
  void stop();    // see Protocol
  void cancel() { tasks_.cancel(); }
  Task<void> join() { return tasks_.join(); }
  bool ended() const noexcept { return closed_ && tasks_.size() == 0; }

  TimePoint deadline() const noexcept { return deadline_; }
  void expire();

 private:
  enum class ResponseMode : std::uint8_t { none, buffered, streamed };

  MemoryAccount& memory() noexcept { return http2_.connection().memory; }
  bool admit();  // false: the request exceeded a limit and has been refused
  void admit_header();
  void release_buffers();
  Task<void> run();
  Task<void> start_handler();
  void finish();
  void discard_body();
  void reject(Rejection rejection);
  void send_buffered(Response response);
  void send_head(const Response& response, std::optional<std::uint64_t> length, bool body_follows);
  void reset(std::uint32_t error_code);
  Task<Result<void>> send_part();
  Error disconnected_error() const;
  void arm(Duration limit);

  Http2& http2_;
  const std::int32_t stream_;
  TaskGroup tasks_;  // the handler
  std::unique_ptr<IncomingRequest> incoming_;
  TimePoint deadline_ = TimePoint::max();
  std::string unread_;  // streamed request data; bounded by the window
  Outgoing body_;       // the response body so far
  Response response_;   // of a streamed response: its trailers

  MemoryCharge request_charge_{memory()};
  MemoryCharge handler_charge_{memory()};
  MemoryCharge response_charge_{memory()};
  std::size_t last_read_bytes_ = 0;  // which the handler holds until it reads again
  std::size_t read_ahead_ = 0;
  std::optional<Authentication> authentication_;  // set before the request is admitted

  ResponseMode mode_ = ResponseMode::none;
  bool head_only_ = false;  // the request was HEAD
  bool accepts_gzip_ = false;
  bool no_write_timeout_ = false;
  bool handling_ = false;
  bool streams_request_body_ = false;
  bool request_ended_ = false;
  bool body_complete_ = false;  // body_ ends the response
  bool waiting_ = false;        // the handler waits until body_ is sent
  bool aborted_ = false;
  bool cancels_on_disconnect_ = false;
  bool awaits_disconnect_ = false;  // by abandoned()
  bool closed_ = false;
  bool expired_ = false;
};

}  // namespace skiff::http

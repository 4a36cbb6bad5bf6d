// Serves HTTP/1.1 (RFC 9112) on one connection, one request at a time. Its coroutine is the only
// reader, except for the monitor that detects a disconnect during a streamed response.
#pragma once

#include <memory>
#include <string>

#include "parser.hpp"
#include "response_sender.hpp"
#include "server/connection.hpp"
#include "sockets.hpp"
#include "write.hpp"

namespace skiff::http {

class Http1 final : public Protocol, public Exchange, public BodyReader, public ResponseSender {
 public:
  explicit Http1(Connection& connection);

  Task<void> serve() override;
  void expire() override;
  void stop() override;
  void cancel() override { connection_.tasks.cancel(); }
  void notify_eviction() override;

  void respond(Response response) override;
  Task<Result<void>> start(Response response) override;
  Task<Result<void>> write(Buffers part) override;
  void abort() noexcept override { aborted_ = true; }
  Task<Result<ByteStream*>> upgrade(Headers headers) override;
  bool responded() const noexcept override { return mode_ != ResponseMode::none; }
  void cancel_on_disconnect() override;
  void mark_authenticated() override { connection_.memory.mark_authenticated(); }
  void set_read_ahead(std::size_t bytes) override { read_ahead_ = bytes; }
  bool body_follows() const noexcept override { return body_follows_; }
  Task<Result<std::string>> read_body() override;
  std::size_t send_room() override { return http::send_room(stream_.native()); }

 private:
  friend class UpgradedStream;
  enum class Phase : std::uint8_t { idle, reading, handling, closing };
  enum class ResponseMode : std::uint8_t { none, buffered, streamed, upgraded };
  enum class Next : std::uint8_t { request, reject, close };

  Task<Next> next_request();
  Next after_failed_read(IoStatus status, bool begun);
  ParseStatus feed(std::string_view bytes);
  void charge_input();
  std::optional<Rejection> check_budget();
  void send_continue();
  Task<bool> exchange();
  Task<void> start_handler();
  Task<bool> finish();
  Task<bool> finish_buffered();
  Task<bool> finish_stream();
  void finish_canceled();
  void body_received();
  Task<void> reject();
  Task<void> monitor(std::uint64_t exchange);

  Outgoing buffered_response(Response response);
  std::string_view connection_header() const noexcept;
  Task<Result<void>> send(Outgoing out);
  Error disconnected_error() const;

  Connection& connection_;
  ServerCore& core_;
  Stream& stream_;
  std::unique_ptr<RequestParser> parser_;  // null while a response streams, maybe for days
  std::string input_;  // read but not parsed: the start of a request, pipelined ones
  MemoryCharge input_charge_{connection_.memory};
  MemoryCharge handler_charge_{connection_.memory};
  Rejection rejection_;
  Phase phase_ = Phase::idle;
  bool expired_ = false;  // a deadline passed

  // State of the current exchange.
  std::uint64_t exchange_number_ = 0;
  ResponseMode mode_ = ResponseMode::none;
  Method method_ = Method::get;
  Version version_ = Version::http1_1;
  bool keep_alive_ = true;
  bool accepts_gzip_ = false;
  bool body_follows_ = false;  // the request body is still arriving
  bool continue_sent_ = false;
  bool monitored_ = false;  // monitor() runs
  bool chunked_ = false;
  bool aborted_ = false;
  bool no_write_timeout_ = false;
  bool writing_ = false;                          // a chunk is partly written
  bool disconnected_ = false;                     // the client has disconnected
  std::optional<std::uint64_t> remaining_;        // remaining bytes of the declared length
  std::optional<Authentication> authentication_;  // set once the header is complete
  std::size_t read_ahead_ = 0;
  Response response_;
  std::unique_ptr<ByteStream> upgraded_;
};

}  // namespace skiff::http

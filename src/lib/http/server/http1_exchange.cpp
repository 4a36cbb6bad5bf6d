// The handler's side of an HTTP/1.1 connection.
#include "server/http1.hpp"
#include "stream_bytes.hpp"

namespace skiff::http {

class UpgradedStream final : public StreamBytes {
 public:
  // Reading ahead is what a relay does all the time, so it is a base cost here.
  explicit UpgradedStream(Http1& connection)
      : StreamBytes(connection.stream_, connection.core_.scratch,
                    std::exchange(connection.input_, {}),
                    connection.core_.remote && connection.read_ahead_ > 0 ? kThreadBatchBytes : 0),
        connection_(connection),
        relay_charge_(connection.connection_.memory),
        batch_charge_(connection.connection_.memory) {
    const std::size_t bytes = std::exchange(connection.read_ahead_, 0);
    relay_charge_.set(bytes, bytes);
  }

  // The handler may hold the result until it reads again.
  Task<Result<std::string>> read() override {
    batch_charge_.set(0);
    SKIFF_CO_TRY(std::string bytes, co_await StreamBytes::read());
    if (bytes.size() > connection_.core_.scratch.input.size()) batch_charge_.set(bytes.capacity());
    co_return bytes;
  }

  Task<Result<void>> write(Buffers data) override {
    Outgoing out;
    out.body = std::move(data);
    return connection_.send(std::move(out));
  }

 private:
  // Passing a read to the handler's thread costs more than decrypting 32 KiB.
  static constexpr std::size_t kThreadBatchBytes = 128 * 1024;

  Http1& connection_;
  MemoryCharge relay_charge_, batch_charge_;
};

Error Http1::disconnected_error() const {
  return expired_ ? Error{Code::canceled, "timed out writing the response to the client"}
                  : Error{Code::canceled, "the client disconnected"};
}

Task<Result<void>> Http1::send(Outgoing out) {
  MemoryCharge unsent(connection_.memory);
  for (;;) {
    const IoStatus status = stream_.write_now(out);
    if (status == IoStatus::ok) {
      connection_.memory.record_progress();
      connection_.disarm();
      co_return Result<void>{};
    }
    if (status == IoStatus::would_block && !expired_) {
      if (!no_write_timeout_) connection_.arm(core_.options.limits.write_stall);
      if (out.done()) out.release();  // the stream has the rest, encrypted
      unsent.set(out.head.capacity() + connection_.memory.response_memory(out.body) + read_ahead_);
      co_await stream_.writable();
      if (!expired_) continue;
    }
    connection_.disarm();
    disconnected_ = true;
    stream_.close();
    co_return disconnected_error();
  }
}

void Http1::respond(Response response) {
  SKIFF_ENSURE(mode_ == ResponseMode::none, "a response was already sent");
  mode_ = ResponseMode::buffered;
  if (response.headers.has_token("Connection", "close")) keep_alive_ = false;
  response_ = std::move(response);
}

void Http1::cancel_on_disconnect() {
  if (body_follows_ || std::exchange(monitored_, true)) return;
  connection_.tasks.spawn("http monitor", monitor(exchange_number_));
}

Task<Result<void>> Http1::start(Response response) {
  SKIFF_ENSURE(mode_ == ResponseMode::none, "a response was already sent");
  mode_ = ResponseMode::streamed;
  no_write_timeout_ = response.no_write_timeout;
  chunked_ = version_ == Version::http1_1 && !response.length;
  // HTTP/1.0: the end of the connection ends the body.
  if (!chunked_ && !response.length) keep_alive_ = false;
  Framing framing;
  framing.chunked = chunked_;
  framing.length_known = response.length.has_value();
  framing.length = response.length.value_or(0);
  framing.connection = connection_header();
  Outgoing out;
  out.head = response_head(response.status, response.headers, framing, core_.date_line());
  const std::size_t size = total_size(response.body);
  if (size > 0 && method_ != Method::head) {
    if (chunked_) {
      out.head += chunk_head(size);
      out.tail = kChunkEnd;
    }
    out.body = std::move(response.body);
  }
  if (method_ == Method::head) {
    chunked_ = false;  // no chunk follows, not even the last
  } else if (response.length) {
    remaining_ = *response.length - std::min<std::uint64_t>(size, *response.length);
  }
  // A handler that streams the request body detects a disconnect by reading.
  if (!body_follows_) {
    parser_.reset();
    cancel_on_disconnect();
  }
  writing_ = true;
  const Result<void> sent = co_await send(std::move(out));
  writing_ = !sent;
  co_return sent;
}

Task<Result<void>> Http1::write(Buffers part) {
  SKIFF_ENSURE(mode_ == ResponseMode::streamed, "write() needs start() before it");
  if (disconnected_) co_return disconnected_error();
  const std::size_t size = total_size(part);
  // An empty chunk would end the body.
  if (size == 0 || method_ == Method::head) co_return Result<void>{};
  if (remaining_) {
    if (size > *remaining_) {
      aborted_ = true;
      co_return Error{Code::internal, "the body exceeds its Content-Length"};
    }
    *remaining_ -= size;
  }
  Outgoing out;
  if (chunked_) {
    out.head = chunk_head(size);
    out.tail = kChunkEnd;
  }
  out.body = std::move(part);
  writing_ = true;
  const Result<void> sent = co_await send(std::move(out));
  writing_ = !sent;
  co_return sent;
}

Task<Result<std::string>> Http1::read_body() {
  while (body_follows_) {
    std::string part = parser_->take_body();
    if (parser_->complete()) body_received();
    if (!part.empty()) co_return part;
    if (!body_follows_) break;
    if (mode_ == ResponseMode::none) send_continue();
    const IoResult read = co_await stream_.read_some(core_.scratch.input);
    if (read.status == IoStatus::interrupted && !expired_) continue;
    if (read.status != IoStatus::ok) {
      disconnected_ = true;
      co_return disconnected_error();
    }
    connection_.memory.record_progress();
    if (feed({core_.scratch.input.data(), read.bytes}) == ParseStatus::failed) {
      co_return Error{Code::bad_request, parser_->rejection().message};
    }
  }
  co_return std::string();
}

void Http1::body_received() {
  body_follows_ = false;
  if (mode_ != ResponseMode::streamed) {
    parser_->take();  // ready for the next request
    return;
  }
  parser_.reset();
  cancel_on_disconnect();
}

Task<Result<ByteStream*>> Http1::upgrade(Headers headers) {
  SKIFF_ENSURE(mode_ == ResponseMode::none, "a response was already sent");
  mode_ = ResponseMode::upgraded;
  no_write_timeout_ = true;  // an interactive client may pause reading
  keep_alive_ = false;
  Framing framing;
  framing.length_known = false;
  framing.connection = "Upgrade";
  Outgoing out;
  out.head = response_head(101, headers, framing, core_.date_line());
  SKIFF_CO_CHECK(co_await send(std::move(out)));
  upgraded_ = std::make_unique<UpgradedStream>(*this);
  co_return upgraded_.get();
}

}  // namespace skiff::http

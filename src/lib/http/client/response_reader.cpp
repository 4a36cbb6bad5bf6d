#include "client/response_reader.hpp"

#include <bit>

#include "skiff/lib/http/error_reasons.hpp"
#include "skiff/lib/http/tls_routing.hpp"
#include "stream_bytes.hpp"
#include "write.hpp"

namespace skiff::http {
namespace {

// A connection that has left its pool for good.
class DetachedConnection final : public StreamBytes {
 public:
  DetachedConnection(std::shared_ptr<Pool> pool, std::unique_ptr<Stream> stream,
                     std::string buffered)
      : StreamBytes(*stream, pool->scratch, std::move(buffered), pool->options.upgraded_read_bytes),
        pool_(std::move(pool)),
        owned_(std::move(stream)) {}

 private:
  std::shared_ptr<Pool> pool_;
  std::unique_ptr<Stream> owned_;
};

}  // namespace

ResponseReader::ResponseReader(std::shared_ptr<Pool> pool, std::string origin,
                               std::unique_ptr<Stream> stream, std::uint64_t generation,
                               bool no_body)
    : pool_(std::move(pool)),
      origin_(std::move(origin)),
      stream_(std::move(stream)),
      parser_(std::make_unique<ResponseParser>(pool_->options.max_header_bytes, no_body)),
      generation_(generation),
      no_body_(no_body) {}

Task<void> ResponseReader::send_header(std::string header, bool chunked) {
  chunked_ = chunked;
  sending_ = true;
  Outgoing out;
  out.head = std::move(header);
  while (stream_->write_now(out) == IoStatus::would_block) co_await stream_->writable();
}

Task<Result<void>> ResponseReader::send_part(Outgoing out) {
  for (;;) {
    const IoStatus status = stream_->write_now(out);
    if (status == IoStatus::ok) co_return Result<void>{};
    if (status != IoStatus::would_block) {
      co_return Error{Code::unavailable, "the server stopped reading the request"};
    }
    co_await stream_->writable();
  }
}

Task<Result<void>> ResponseReader::write(std::string part) {
  Outgoing out;
  if (chunked_) {
    out.head = chunk_head(part.size());
    out.tail = kChunkEnd;
  }
  out.body.emplace_back(std::move(part));
  return send_part(std::move(out));
}

Task<Result<void>> ResponseReader::finish() {
  Outgoing out;
  if (chunked_) out.head = kLastChunk;
  const Result<void> sent = co_await send_part(std::move(out));
  if (sent) sending_ = false;
  co_return sent;
}

ParseStatus ResponseReader::feed_once(std::string_view bytes) {
  const bool buffered = !input_.empty();
  if (buffered) input_ += bytes;
  const ParseStep step = parser_->feed(buffered ? std::string_view(input_) : bytes);
  if (buffered) {
    input_.erase(0, step.consumed);
  } else {
    input_ = bytes.substr(step.consumed);
  }
  return step.status;
}

ParseStatus ResponseReader::feed(std::string_view bytes) {
  ParseStatus status = feed_once(bytes);
  // Skip interim responses, such as 100 Continue.
  while (status == ParseStatus::complete && parser_->status() < 200) {
    if (parser_->status() == 101) break;
    parser_ = std::make_unique<ResponseParser>(pool_->options.max_header_bytes, no_body_);
    if (input_.empty()) return ParseStatus::need_more;
    const std::string rest = std::move(input_);
    input_ = std::string();
    status = feed_once(rest);
  }
  return status;
}

void ResponseReader::completed() {
  complete_ = true;
  if (parser_->status() == 101) return;
  // The request is only partly sent, and a task may be waiting to write the rest.
  if (sending_) return stream_->close();
  if (parser_->keep_alive() && input_.empty()) {
    pool_->release_connection(origin_, std::move(stream_), generation_);
  }
  stream_.reset();
}

// Must follow receive() without a suspension, because all streams share the scratch buffer.
Result<void> ResponseReader::parse(IoResult read, std::span<const char> buffer) {
  ParseStatus status = ParseStatus::failed;
  if (read.status == IoStatus::ok) {
    has_received_ = true;
    status = feed(std::string_view(buffer.data(), read.bytes));
  } else if (read.status == IoStatus::closed && stream_->closed_cleanly()) {
    status = parser_->finish();
  }
  if (status == ParseStatus::complete) completed();
  if (status != ParseStatus::failed) return {};
  const bool refused = stream_->certificate_refused();
  stream_->close();
  if (refused) return Error{Code::unauthorized, "the server requires a trusted client certificate"};
  const std::string& error_message = parser_->error_message();
  return Error{Code::unavailable, error_message.empty() ? "the connection was lost" : error_message,
               nullptr, read.status == IoStatus::ok ? ErrorReason() : kConnectionClosed};
}

Task<Result<void>> ResponseReader::exchange(Outgoing out) {
  // A server may reject a request and close before reading the body, so still read its response.
  // With TLS, the stream may still hold encrypted bytes when `out` has become empty.
  if (!out.front().empty()) {
    while (stream_->write_now(out) == IoStatus::would_block) co_await stream_->writable();
  }
  while (!parser_->header_done() && !complete_) {
    const IoResult read = co_await receive();
    SKIFF_CO_CHECK(parse(read));
  }
  co_return Result<void>{};
}

// After a read that has filled the buffer, more is nearly always there, and waiting for it costs
// system calls. Other connections still get their turn.
bool ResponseReader::expects_more() const noexcept {
  constexpr std::size_t kBytesPerTurn = 256 * 1024;
  return run_bytes_ > 0 && run_bytes_ < kBytesPerTurn;
}

Task<Result<std::string>> ResponseReader::read_up_to(std::size_t limit) {
  Scratch& scratch = pool_->scratch;
  while (parser_->body().empty() && !complete_) {
    std::span<char> buffer = scratch.input;
    if (limit > buffer.size()) {
      if (limit > scratch.large_input.size())
        scratch.large_input = std::vector<char>(std::bit_ceil(limit));
      buffer = std::span(scratch.large_input).first(limit);
    }
    IoResult read{IoStatus::would_block, 0};
    if (expects_more()) read = stream_->read_now(buffer);
    if (read.status == IoStatus::would_block) {
      run_bytes_ = 0;
      read = co_await receive();
      buffer = scratch.input;
    }
    run_bytes_ = read.bytes >= scratch.input.size() ? run_bytes_ + read.bytes : 0;
    SKIFF_CO_CHECK(parse(read, buffer));
  }
  co_return std::exchange(parser_->body(), std::string());
}

Task<Result<std::string>> ResponseReader::read_all(std::size_t limit) {
  while (parser_->body().size() <= limit && !complete_) {
    const IoResult read = co_await receive();
    SKIFF_CO_CHECK(parse(read));
  }
  if (parser_->body().size() > limit) {
    co_return Error{Code::too_large, fmt::format("the response is longer than {} bytes", limit)};
  }
  co_return std::exchange(parser_->body(), std::string());
}

std::unique_ptr<ByteStream> ResponseReader::upgraded() {
  SKIFF_ENSURE(complete_ && stream_ && status() == 101,
               "the connection can only be taken after an upgrade");
  return std::make_unique<DetachedConnection>(pool_, std::move(stream_), std::move(input_));
}

Dialer::Dialer(Env env) : pool_(std::make_shared<Pool>(std::move(env), ClientOptions())) {}

Task<Result<std::unique_ptr<ByteStream>>> Dialer::connect(std::string authority) {
  Result<Url> url = Url::parse("http://" + authority);
  if (!url) co_return url.error();
  Result<std::unique_ptr<Stream>> stream = co_await pool_->connect_tcp(std::move(*url));
  if (!stream) co_return stream.error();
  std::unique_ptr<ByteStream> bytes =
      std::make_unique<DetachedConnection>(pool_, std::move(*stream), "");
  co_return std::move(bytes);
}

std::unique_ptr<ByteStream> Dialer::adopt(int fd) {
  auto stream = std::make_unique<Stream>(pool_->env.executor, fd, pool_->scratch);
  return std::make_unique<DetachedConnection>(pool_, std::move(stream), "");
}

}  // namespace skiff::http

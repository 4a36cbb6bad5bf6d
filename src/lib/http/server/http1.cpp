#include "server/http1.hpp"

#include <boost/asio/this_coro.hpp>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::http {
namespace {

constexpr std::string_view kContinue = "HTTP/1.1 100 Continue\r\n\r\n";
// Bytes that a client may pipeline during a streamed response. Beyond that, a disconnect is
// detected only on write.
constexpr std::size_t kMaxPipelinedBytes = 16 * 1024;

}  // namespace

Http1::Http1(Connection& connection)
    : connection_(connection), core_(connection.core), stream_(connection.stream) {}

void Http1::expire() {
  expired_ = true;
  stream_.interrupt();
}

void Http1::stop() {
  const bool long_running = mode_ == ResponseMode::streamed || mode_ == ResponseMode::upgraded;
  const bool idle_or_closing = phase_ != Phase::reading && phase_ != Phase::handling;
  // Closing an upgraded stream tells the handler's own tasks to stop.
  if (mode_ == ResponseMode::upgraded) stream_.close();
  if (long_running || idle_or_closing) cancel();
}

Task<void> Http1::serve() {
  // Tells a monitor that is still running that its exchange has ended.
  const ScopeExit end([this] { ++exchange_number_; });
  while (!core_.stopping) {
    const Next next = co_await next_request();
    if (next == Next::reject) co_await reject();
    if (next != Next::request) break;
    if (!co_await exchange()) break;
  }
}

ParseStatus Http1::feed(std::string_view bytes) {
  const bool has_input = !input_.empty();
  if (has_input) input_ += bytes;
  const ParseStep step = parser_->feed(has_input ? std::string_view(input_) : bytes);
  if (has_input) {
    input_.erase(0, step.consumed);
    if (input_.empty()) release_buffer(input_);  // an idle connection holds no buffer
  } else {
    input_ = bytes.substr(step.consumed);
  }
  charge_input();
  return step.status;
}

void Http1::charge_input() {
  input_charge_.set(input_.capacity() + (parser_ ? request_memory(parser_->request()) : 0));
}

std::optional<Rejection> Http1::check_budget() {
  if (!parser_->header_done()) return std::nullopt;
  return connection_.memory.check(parser_->request(), *authentication_);
}

void Http1::notify_eviction() {
  if (phase_ != Phase::reading) return;
  keep_alive_ = false;
  method_ = Method::get;
  Outgoing out = buffered_response(core_.rejection(overload_rejection()));
  stream_.write_now(out);
}

void Http1::send_continue() {
  if (continue_sent_ || !parser_->expects_continue() || parser_->body_started()) return;
  continue_sent_ = true;
  Outgoing out;
  out.head = kContinue;
  stream_.write_now(out);  // the socket's buffer is empty at this point: a short write means that
                           // the connection is broken
}

Http1::Next Http1::after_failed_read(IoStatus status, bool begun) {
  if (status != IoStatus::interrupted || !begun) return Next::close;
  rejection_ = {408, parser_->header_done() ? "the request's body did not arrive in time"
                                            : "the request's header did not arrive in time"};
  return Next::reject;
}

Task<Http1::Next> Http1::next_request() {
  const Limits& limits = core_.options.limits;
  continue_sent_ = false;
  authentication_.reset();
  expired_ = false;
  bool begun = !input_.empty();
  phase_ = begun ? Phase::reading : Phase::idle;
  if (!parser_) {
    RequestParser::ShouldStream should_stream;
    if (BodyHandler* reader = core_.body_handler) {
      should_stream = [reader](const Request& header) { return reader->reads_body(header); };
    }
    parser_ = std::make_unique<RequestParser>(limits, std::move(should_stream));
  }
  std::string pipelined = std::move(input_);
  input_ = std::string();
  ParseStatus status = begun ? feed(pipelined) : ParseStatus::need_more;
  release_buffer(pipelined);
  if (status == ParseStatus::need_more) connection_.arm(begun ? limits.header_read : limits.idle);
  while (status != ParseStatus::failed) {
    if (parser_->header_done() && !authentication_) {
      authentication_ = Authentication::succeeded;
      if (!connection_.is_identified()) {
        authentication_ = co_await connection_.authenticate(&parser_->request());
      }
    }
    if (auto rejection = check_budget()) {
      rejection_ = std::move(*rejection);
      co_return Next::reject;
    }
    if (status == ParseStatus::complete || parser_->is_streamed()) break;
    if (parser_->header_done()) {
      send_continue();
      connection_.arm(limits.body_stall);
    }
    const IoResult read = co_await stream_.read_some(core_.scratch.input);
    if (read.status == IoStatus::interrupted && !expired_) continue;
    if (read.status != IoStatus::ok) co_return after_failed_read(read.status, begun);
    if (!begun) connection_.arm(limits.header_read);
    begun = true;
    phase_ = Phase::reading;
    status = feed(std::string_view(core_.scratch.input.data(), read.bytes));
  }
  connection_.disarm();
  if (status != ParseStatus::failed) co_return Next::request;
  rejection_ = parser_->rejection();
  co_return Next::reject;
}

// Not a coroutine itself: an idle watch should not hold a second request in its frame.
Task<void> Http1::start_handler() {
  phase_ = Phase::handling;
  ++exchange_number_;
  mode_ = ResponseMode::none;
  keep_alive_ = parser_->keep_alive() && !core_.draining;
  remaining_.reset();
  monitored_ = chunked_ = aborted_ = no_write_timeout_ = writing_ = expired_ = false;
  body_follows_ = !parser_->complete();
  Request request = body_follows_ ? parser_->take_header() : parser_->take();
  request.connection = connection_.info;
  read_ahead_ = 0;
  connection_.memory.record_progress();
  charge_input();
  handler_charge_.set(connection_.memory.handler_memory(request));
  method_ = request.method;
  version_ = request.version;
  accepts_gzip_ = accepts_gzip(request.headers);
  return connection_.handle(std::move(request), *this);
}

Task<bool> Http1::exchange() {
  std::exception_ptr error;
  try {
    co_await start_handler();
  } catch (...) {
    error = std::current_exception();
  }
  handler_charge_.set(0);
  if (log_if_failed(error)) aborted_ = true;
  const auto state = co_await asio::this_coro::cancellation_state;
  // Once cancelled, a task can await nothing more.
  const bool canceled = state.cancelled() != asio::cancellation_type::none;
  bool keep_open = false;
  if (canceled) {
    finish_canceled();
  } else {
    keep_open = co_await finish();
    // Closing with unread data would reset the connection, and the client might miss the response.
    if (body_follows_ && !disconnected_) co_await connection_.linger();
  }
  mode_ = ResponseMode::none;
  upgraded_.reset();
  ++exchange_number_;
  co_return keep_open;
}

Task<bool> Http1::finish() {
  if (mode_ == ResponseMode::upgraded || disconnected_) co_return false;
  if (monitored_ || mode_ == ResponseMode::streamed) {
    // Wakes this exchange's monitor, so that it ends before the next one needs the socket.
    ++exchange_number_;
    stream_.interrupt();
  }
  if (mode_ == ResponseMode::streamed) co_return co_await finish_stream();
  if (mode_ == ResponseMode::none || aborted_) {
    keep_alive_ = keep_alive_ && !aborted_;
    response_ = core_.rejection({500, "the handler sent no response"});
    mode_ = ResponseMode::buffered;
  }
  co_return co_await finish_buffered();
}

// On shutdown or disconnect, sends only what can be written without blocking.
void Http1::finish_canceled() {
  if (disconnected_ || aborted_ || writing_) {
    stream_.close();
    return;
  }
  Outgoing out;
  if (mode_ == ResponseMode::streamed && chunked_) out.head = kLastChunk;
  if (mode_ == ResponseMode::buffered) out = buffered_response(std::move(response_));
  stream_.write_now(out);
}

Task<bool> Http1::finish_stream() {
  if (aborted_ || writing_ || remaining_.value_or(0) > 0) {
    // The missing last chunk, or the missing bytes, tell the client that this is not all.
    stream_.close();
    co_return false;
  }
  Outgoing out;
  if (chunked_) out.head = kLastChunk;
  if (stream_.write_now(out) != IoStatus::ok) {
    if (!co_await send(std::move(out))) co_return false;
  }
  co_return keep_alive_ && !body_follows_ && (chunked_ || remaining_);
}

Task<bool> Http1::finish_buffered() {
  if (accepts_gzip_ && method_ != Method::head && should_compress(response_)) {
    co_await compress(core_.env.blocking, &response_);
  }
  Outgoing out = buffered_response(std::move(response_));
  response_ = Response();
  if (stream_.write_now(out) != IoStatus::ok) {
    if (!co_await send(std::move(out))) co_return false;
  }
  co_return keep_alive_ && !body_follows_ && !core_.stopping;
}

std::string_view Http1::connection_header() const noexcept {
  if (!keep_alive_ || body_follows_ || core_.stopping) return "close";
  return version_ == Version::http1_0 ? "keep-alive" : "";
}

Outgoing Http1::buffered_response(Response response) {
  const bool bodiless = response.status == 204 || response.status == 304;
  Framing framing;
  framing.length = total_size(response.body);
  if (method_ == Method::head) framing.length = response.length.value_or(framing.length);
  framing.length_known = !bodiless;
  framing.connection = connection_header();
  Outgoing out;
  out.head = response_head(response.status, response.headers, framing, core_.date_line());
  if (!bodiless && method_ != Method::head) out.body = std::move(response.body);
  return out;
}

Task<void> Http1::reject() {
  if (core_.rejections != nullptr) core_.rejections->add();
  phase_ = Phase::closing;
  parser_.reset();
  release_buffer(input_);
  charge_input();
  keep_alive_ = false;
  method_ = Method::get;
  expired_ = false;
  Outgoing out = buffered_response(core_.rejection(rejection_));
  if (co_await send(std::move(out))) co_await connection_.linger();
}

Task<void> Http1::monitor(std::uint64_t exchange) {
  // The client may have left already. Asio cannot end a task properly that is cancelled in the turn
  // in which it began, and this one cancels itself.
  co_await yield();
  while (exchange == exchange_number_ && input_.size() < kMaxPipelinedBytes) {
    const IoResult read = stream_.read_now(core_.scratch.input);
    if (read.status == IoStatus::ok) {
      input_.append(core_.scratch.input.data(), read.bytes);
      charge_input();
    } else if (read.status == IoStatus::would_block) {
      co_await stream_.readable();
    } else {
      disconnected_ = true;
      cancel();
      co_return;
    }
  }
}

}  // namespace skiff::http

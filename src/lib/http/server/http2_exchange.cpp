#include "server/http2_exchange.hpp"

#include <boost/asio/this_coro.hpp>

#include "write.hpp"

namespace skiff::http {
namespace {

// How long a client may keep sending after the response. Many clients read only after sending
// everything, and treat a reset as a failure.
constexpr Duration kStreamLinger = 2s;

ssize_t on_read_body(nghttp2_session* /*session*/, std::int32_t /*stream*/, std::uint8_t* into,
                     std::size_t size, std::uint32_t* flags, nghttp2_data_source* source,
                     void* /*http2*/) {
  auto& exchange = *static_cast<Http2Exchange*>(source->ptr);
  const auto read = exchange.read_response_body({into, size});
  if (read.last && exchange.send_trailers()) *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
  if (read.last) *flags |= NGHTTP2_DATA_FLAG_EOF;
  if (read.bytes == 0 && !read.last) return NGHTTP2_ERR_DEFERRED;
  return static_cast<ssize_t>(read.bytes);
}

}  // namespace

Http2Exchange::Http2Exchange(Http2& http2, std::int32_t stream)
    : http2_(http2),
      stream_(stream),
      tasks_(http2.connection().core.env.executor),
      incoming_(std::make_unique<IncomingRequest>(http2.connection().core.options.limits)) {
  arm(http2.connection().core.options.limits.header_read);
}

void Http2Exchange::arm(Duration limit) {
  deadline_ = http2_.connection().core.env.clock->now() + limit;
  http2_.watch_deadline(*this);
}

// --- the request ---------------------------------------------------------------------------------

void Http2Exchange::charge_request() {
  request_charge_.set(sizeof(*this) + unread_.capacity() + last_read_bytes_ +
                          (incoming_ ? sizeof(*incoming_) + incoming_->pending_bytes() +
                                           request_memory(incoming_->request())
                                     : 0),
                      2 * sizeof(*this));
}

bool Http2Exchange::admit() {
  charge_request();
  std::optional<Rejection> rejection = incoming_->rejection();
  if (!rejection) rejection = memory().check(incoming_->request(), *authentication_);
  if (rejection) reject(*rejection);
  return !rejection;
}

// An exchange that has ended is destroyed only when the client next sends something.
void Http2Exchange::release_buffers() {
  body_ = Outgoing();
  response_ = Response();
  response_charge_.set(0);
  release_buffer(unread_);
  last_read_bytes_ = 0;
  charge_request();
}

void Http2Exchange::header_received(bool last) {
  incoming_->finish_header();
  if (incoming_->rejection()) return reject(*incoming_->rejection());
  BodyHandler* reader = http2_.connection().core.body_handler;
  streams_request_body_ = !last && reader != nullptr && reader->reads_body(incoming_->request());
  if (http2_.connection().is_identified()) {
    authentication_ = Authentication::succeeded;
    return admit_header();
  }
  charge_request();
  http2_.defer_until_authenticated(*this);
}

Task<void> Http2Exchange::authenticate() {
  if (!incoming_) co_return;
  authentication_ = co_await http2_.connection().authenticate(&incoming_->request());
  if (incoming_) admit_header();
}

void Http2Exchange::admit_header() {
  if (!admit()) return discard_body();
  arm(http2_.connection().core.options.limits.body_stall);
  if (!incoming_->expects_continue()) return;
  OutgoingFields fields;
  fields.add(":status", "100");
  const auto& list = fields.list();
  nghttp2_submit_headers(http2_.session(), NGHTTP2_FLAG_NONE, stream_, nullptr, list.data(),
                         list.size(), nullptr);
}

Http2Exchange::BodyData Http2Exchange::body_received(std::string_view bytes) {
  if (streams_request_body_) {
    unread_ += bytes;
    charge_request();
    http2_.progress().notify_all();
    return BodyData::buffered;
  }
  if (!incoming_) return BodyData::consumed;  // rejected, so the rest is discarded
  incoming_->add_body(bytes);
  if (!authentication_) {
    charge_request();
  } else if (admit()) {
    arm(http2_.connection().core.options.limits.body_stall);
  }
  return BodyData::consumed;
}

void Http2Exchange::request_ended() {
  request_ended_ = true;
  if (streams_request_body_) http2_.progress().notify_all();
}

Task<Result<std::string>> Http2Exchange::read_body() {
  last_read_bytes_ = 0;
  charge_request();
  while (streams_request_body_ && unread_.empty() && !request_ended_ && !closed_) {
    co_await http2_.progress().wait();
  }
  if (closed_ && !request_ended_) co_return disconnected_error();
  std::string part = std::exchange(unread_, std::string());
  last_read_bytes_ = part.capacity();
  memory().record_progress();
  if (part.empty() || closed_) co_return part;
  nghttp2_session_consume_stream(http2_.session(), stream_, part.size());
  http2_.send();  // sends the window update
  co_return part;
}

// Discards the unread part of the request body.
void Http2Exchange::discard_body() {
  if (!std::exchange(streams_request_body_, false) || closed_) return;
  nghttp2_session_consume_stream(http2_.session(), stream_, unread_.size());
  release_buffer(unread_);
}

void Http2Exchange::reject(Rejection rejection) {
  ServerCore& core = http2_.connection().core;
  if (core.rejections != nullptr) core.rejections->add();
  incoming_.reset();
  charge_request();
  mode_ = ResponseMode::buffered;
  send_buffered(core.rejection(rejection));
}

void Http2Exchange::handle() {
  if (closed_ || !incoming_) return;  // reset by the client, or rejected
  deadline_ = TimePoint::max();
  handling_ = true;
  memory().record_progress();
  handler_charge_.set(memory().handler_memory(incoming_->request()));
  http2_.handler_started();
  tasks_.spawn("http request", run());
}

// Not a coroutine itself: an idle watch should not hold a second request in its frame.
Task<void> Http2Exchange::start_handler() {
  Request request = incoming_->take();
  incoming_.reset();
  charge_request();
  request.connection = http2_.connection().info;
  head_only_ = request.method == Method::head;
  accepts_gzip_ = accepts_gzip(request.headers);
  return http2_.connection().handle(std::move(request), *this);
}

Task<void> Http2Exchange::run() {
  std::exception_ptr error;
  try {
    // The client may leave while the handler runs for the first time, and cancel it: Asio cannot
    // end a task properly that was cancelled in the turn in which it began.
    co_await yield();
    if (!closed_) co_await start_handler();
  } catch (...) {
    error = std::current_exception();
  }
  if (log_if_failed(error)) aborted_ = true;
  if (mode_ == ResponseMode::none || (mode_ == ResponseMode::buffered && aborted_)) {
    mode_ = ResponseMode::buffered;
    response_ = http2_.connection().core.rejection({500, "the handler sent no response"});
  }
  const auto state = co_await asio::this_coro::cancellation_state;
  // Once cancelled, a task can await nothing more.
  const bool canceled = state.cancelled() != asio::cancellation_type::none;
  if (mode_ == ResponseMode::buffered && accepts_gzip_ && !head_only_ && !canceled &&
      should_compress(response_)) {
    co_await compress(http2_.connection().core.env.blocking, &response_);
  }
  const std::size_t response_bytes = total_size(response_.body);
  finish();
  http2_.handler_returned(response_bytes);
}

void Http2Exchange::finish() {
  handling_ = false;
  discard_body();
  handler_charge_.set(0);
  if (closed_) {
    release_buffers();
    return http2_.exchange_ended();
  }
  if (mode_ == ResponseMode::buffered) {
    send_buffered(std::move(response_));
  } else if (aborted_) {
    reset(NGHTTP2_INTERNAL_ERROR);
  } else {
    body_complete_ = true;
    nghttp2_session_resume_data(http2_.session(), stream_);
  }
}

// --- the response --------------------------------------------------------------------------------

void Http2Exchange::respond(Response response) {
  SKIFF_ENSURE(mode_ == ResponseMode::none, "a response was already sent");
  mode_ = ResponseMode::buffered;
  if (response.headers.has_token("Connection", "close")) http2_.go_away();
  response_ = std::move(response);
}

void Http2Exchange::send_head(const Response& response, std::optional<std::uint64_t> length,
                              bool body_follows) {
  std::string_view date = http2_.connection().core.date_line();  // "Date: ...\r\n"
  date = date.substr(6, date.size() - 8);
  OutgoingFields fields = response_fields(response.status, response.headers, length, date);
  const auto& list = fields.list();
  nghttp2_data_provider body{};
  body.source.ptr = this;
  body.read_callback = on_read_body;
  nghttp2_submit_response(http2_.session(), stream_, list.data(), list.size(),
                          body_follows ? &body : nullptr);
}

void Http2Exchange::send_buffered(Response response) {
  const bool bodiless = response.status == 204 || response.status == 304;
  const std::size_t size = total_size(response.body);
  const bool body_follows = size > 0 && !bodiless && !head_only_;
  body_complete_ = true;
  if (body_follows) {
    arm(http2_.connection().core.options.limits.write_stall);
  } else {
    deadline_ = TimePoint::max();
  }
  const std::uint64_t length = head_only_ ? response.length.value_or(size) : size;
  send_head(response, bodiless ? std::nullopt : std::optional(length), body_follows);
  body_ = Outgoing();
  if (body_follows) body_.body = std::move(response.body);
  response_charge_.set(memory().response_memory(body_.body));
}

Task<Result<void>> Http2Exchange::start(Response response) {
  SKIFF_ENSURE(mode_ == ResponseMode::none, "a response was already sent");
  mode_ = ResponseMode::streamed;
  no_write_timeout_ = response.no_write_timeout;
  if (response.headers.has_token("Connection", "close")) http2_.go_away();
  if (closed_) co_return disconnected_error();
  body_ = Outgoing();
  // A streamed response to HEAD ends with its header.
  send_head(response, response.length, !head_only_);
  if (!head_only_) body_.body = std::move(response.body);
  response = Response();
  co_return co_await send_part();
}

Task<Result<void>> Http2Exchange::write(Buffers part) {
  SKIFF_ENSURE(mode_ == ResponseMode::streamed, "write() needs start() before it");
  if (closed_) co_return disconnected_error();
  if (head_only_ || total_size(part) == 0) co_return Result<void>{};
  body_ = Outgoing();
  body_.body = std::move(part);
  nghttp2_session_resume_data(http2_.session(), stream_);
  co_return co_await send_part();
}

// Returns when the connection has taken what body_ holds.
Task<Result<void>> Http2Exchange::send_part() {
  http2_.send();
  body_.front();
  if (!no_write_timeout_ && !body_.done()) arm(http2_.connection().core.options.limits.write_stall);
  while (!body_.done() && !closed_) {
    waiting_ = true;
    response_charge_.set(memory().response_memory(body_.body) + read_ahead_);
    co_await http2_.progress().wait();
  }
  waiting_ = false;
  deadline_ = TimePoint::max();
  if (!body_.done()) {
    cancel();
    co_return disconnected_error();
  }
  response_charge_.set(0);
  memory().record_progress();
  body_ = Outgoing();
  co_return Result<void>{};
}

Http2Exchange::Read Http2Exchange::read_response_body(std::span<std::uint8_t> into) {
  Read read;
  for (body_.front(); !body_.done() && read.bytes < into.size();) {
    const std::string_view piece = body_.front().substr(0, into.size() - read.bytes);
    std::copy(piece.begin(), piece.end(), into.begin() + static_cast<std::ptrdiff_t>(read.bytes));
    body_.consume(piece.size());
    read.bytes += piece.size();
  }
  read.last = body_complete_ && body_.done();
  if (read.last) {
    deadline_ = TimePoint::max();
  } else if (read.bytes > 0 && deadline_ != TimePoint::max()) {
    arm(http2_.connection().core.options.limits.write_stall);
  }
  if (waiting_ && body_.done()) http2_.progress().notify_all();
  return read;
}

bool Http2Exchange::send_trailers() {
  if (mode_ != ResponseMode::streamed || response_.headers.size() == 0) return false;
  OutgoingFields fields;
  for (const Headers::Field& f : response_.headers) fields.add(f.name, f.value);
  const auto& list = fields.list();
  return nghttp2_submit_trailer(http2_.session(), stream_, list.data(), list.size()) == 0;
}

void Http2Exchange::cancel_on_disconnect() {
  cancels_on_disconnect_ = true;
  if (closed_) cancel();
}

Task<void> Http2Exchange::abandoned() {
  awaits_disconnect_ = true;
  while (!closed_) co_await http2_.progress().wait();
}

Task<Result<ByteStream*>> Http2Exchange::upgrade(Headers /*headers*/) {
  co_return Error{Code::bad_request, "HTTP/2 does not support upgrades; retry over HTTP/1.1"};
}

// --- closing -------------------------------------------------------------------------------------

Error Http2Exchange::disconnected_error() const {
  return expired_ ? Error{Code::canceled, "timed out writing the response to the client"}
                  : Error{Code::canceled, "the client disconnected"};
}

void Http2Exchange::reset(std::uint32_t error_code) {
  nghttp2_submit_rst_stream(http2_.session(), NGHTTP2_FLAG_NONE, stream_, error_code);
}

void Http2Exchange::responded_early() { arm(kStreamLinger); }

void Http2Exchange::closed() {
  if (std::exchange(closed_, true)) return;
  deadline_ = TimePoint::max();
  incoming_.reset();
  if (!handling_) {
    release_buffers();
    return http2_.exchange_ended();
  }
  if (streams_request_body_ || awaits_disconnect_) http2_.progress().notify_all();
  // Non-streaming requests are not cancelled, so that their writes run to completion.
  if (mode_ != ResponseMode::streamed && !cancels_on_disconnect_) return;
  if (waiting_) return http2_.progress().notify_all();  // its write fails first
  cancel();
}

void Http2Exchange::stop() {
  if (handling_ && mode_ == ResponseMode::streamed) cancel();
}

void Http2Exchange::expire() {
  deadline_ = TimePoint::max();
  if (incoming_) {
    // Nothing else can arrive in the middle of a header.
    if (!incoming_->header_done()) return http2_.drop_connection();
    return reject({408, "the request's body did not arrive in time"});
  }
  body_.front();  // updates done()
  if (body_complete_ && body_.done()) return reset(NGHTTP2_NO_ERROR);
  expired_ = true;
  if (http2_.blocked()) return http2_.drop_connection();
  reset(NGHTTP2_CANCEL);
}

}  // namespace skiff::http

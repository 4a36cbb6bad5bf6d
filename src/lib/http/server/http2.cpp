#include "server/http2.hpp"

#include <malloc.h>

#include <cstdlib>

#include "server/http2_exchange.hpp"
#include "sockets.hpp"

namespace skiff::http {
namespace {

constexpr std::size_t kWriteBatchBytes =
    128 * 1024;                                      // bytes of frames handed to the socket at once
constexpr std::uint32_t kStreamWindow = 256 * 1024;  // flow control window for a request body
constexpr std::int32_t kConnectionWindow = 1 << 20;  // the same for the connection
constexpr std::size_t kMaxFrameBytes = 16 * 1024;    // the longest frame a client sends
constexpr std::size_t kMaxGatheredBytes = 16 * 1024;  // one TLS record

// Burst and sustained limits on stream resets (Rapid Reset, CVE-2023-44487). Exceeding them closes
// the connection.
constexpr std::uint64_t kResetBurst = 1000;
constexpr std::uint64_t kResetsPerSecond = 100;
// The same for frames that make no progress: pings, settings, empty data.
constexpr double kOverheadFrameBurst = 1000;
constexpr double kOverheadFramesPerSecond = 50;

// An allocator for nghttp2 that keeps `*total` at the number of bytes in use. The client controls
// the size of its header buffers and of its queue of unsent frames.
nghttp2_mem counting_allocator(std::size_t* total) {
  static constexpr auto kCount = [](void* block, void* sum) {
    *static_cast<std::size_t*>(sum) += ::malloc_usable_size(block);
    return block;
  };
  nghttp2_mem allocator{};
  allocator.mem_user_data = total;
  allocator.malloc = [](std::size_t size, void* sum) { return kCount(std::malloc(size), sum); };
  allocator.calloc = [](std::size_t count, std::size_t size, void* sum) {
    return kCount(std::calloc(count, size), sum);
  };
  allocator.realloc = [](void* block, std::size_t size, void* sum) {
    const std::size_t before = ::malloc_usable_size(block);
    void* resized = std::realloc(block, size);
    if (resized != nullptr || size == 0) *static_cast<std::size_t*>(sum) -= before;
    return kCount(resized, sum);
  };
  allocator.free = [](void* block, void* sum) {
    *static_cast<std::size_t*>(sum) -= ::malloc_usable_size(block);
    std::free(block);
  };
  return allocator;
}

}  // namespace

// Called from within nghttp2, so they record state and must not reenter it.
struct Http2::Callbacks {
  static Http2& http2(void* self) { return *static_cast<Http2*>(self); }
  static Http2Exchange* exchange(nghttp2_session* session, std::int32_t stream) {
    return static_cast<Http2Exchange*>(nghttp2_session_get_stream_user_data(session, stream));
  }
  static bool is_request_header(const nghttp2_frame* frame) {  // not trailers
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
  }

  static int pause_for_authentication(void* self) {
    return http2(self).awaiting_authentication_.empty() ? 0 : NGHTTP2_ERR_PAUSE;
  }

  static int begin_headers(nghttp2_session* /*session*/, const nghttp2_frame* frame, void* self) {
    if (is_request_header(frame)) http2(self).begin_exchange(frame->hd.stream_id);
    return 0;
  }

  static int header(nghttp2_session* session, const nghttp2_frame* frame, const std::uint8_t* name,
                    std::size_t name_size, const std::uint8_t* value, std::size_t value_size,
                    std::uint8_t /*flags*/, void* self) {
    Http2Exchange* x = exchange(session, frame->hd.stream_id);
    if (x == nullptr || x->incoming() == nullptr || !is_request_header(frame)) return 0;
    x->incoming()->add_field({reinterpret_cast<const char*>(name), name_size},
                             {reinterpret_cast<const char*>(value), value_size});
    return pause_for_authentication(self);
  }

  static int data(nghttp2_session* session, std::uint8_t /*flags*/, std::int32_t stream,
                  const std::uint8_t* bytes, std::size_t size, void* self) {
    Http2Exchange* x = exchange(session, stream);
    const std::string_view part(reinterpret_cast<const char*>(bytes), size);
    // Unread body data counts against the stream's flow control window, never the connection's.
    if (x != nullptr && x->body_received(part) == Http2Exchange::BodyData::buffered) {
      nghttp2_session_consume_connection(session, size);
    } else {
      nghttp2_session_consume(session, stream, size);
    }
    return pause_for_authentication(self);
  }

  static int frame(nghttp2_session* session, const nghttp2_frame* frame, void* self) {
    const bool last = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    const bool is_message_frame =
        frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
    const bool overhead = frame->hd.type == NGHTTP2_DATA
                              ? frame->hd.length == 0 && !last
                              : !is_message_frame && frame->hd.type != NGHTTP2_WINDOW_UPDATE &&
                                    frame->hd.type != NGHTTP2_RST_STREAM;
    if (overhead && !http2(self).allow_overhead_frame()) {
      nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM);
      return 0;
    }
    Http2Exchange* x = is_message_frame ? exchange(session, frame->hd.stream_id) : nullptr;
    if (x == nullptr) return 0;
    const bool begins = is_request_header(frame);
    if (begins && x->incoming() != nullptr) x->header_received(last);
    const bool ready_to_handle = x->streams_request_body() ? begins : last;
    if (ready_to_handle && x->incoming() != nullptr) http2(self).ready_.push_back(x);
    if (last) x->request_ended();
    return 0;
  }

  static int sent(nghttp2_session* session, const nghttp2_frame* frame, void* /*self*/) {
    const bool is_message_frame =
        frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
    if (!is_message_frame || (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return 0;
    const std::int32_t stream = frame->hd.stream_id;
    Http2Exchange* x = exchange(session, stream);
    const bool early = nghttp2_session_get_stream_remote_close(session, stream) == 0;
    if (x != nullptr && early) x->responded_early();
    return 0;
  }

  static int closed(nghttp2_session* session, std::int32_t stream, std::uint32_t /*error*/,
                    void* /*self*/) {
    Http2Exchange* x = exchange(session, stream);
    if (x == nullptr) return 0;
    x->closed();
    return 0;
  }

  static const nghttp2_session_callbacks* all() {
    static const nghttp2_session_callbacks* const callbacks = [] {
      nghttp2_session_callbacks* c = nullptr;
      SKIFF_ENSURE(nghttp2_session_callbacks_new(&c) == 0, "nghttp2 is out of memory");
      nghttp2_session_callbacks_set_on_begin_headers_callback(c, begin_headers);
      nghttp2_session_callbacks_set_on_header_callback(c, header);
      nghttp2_session_callbacks_set_on_data_chunk_recv_callback(c, data);
      nghttp2_session_callbacks_set_on_frame_recv_callback(c, frame);
      nghttp2_session_callbacks_set_on_frame_send_callback(c, sent);
      nghttp2_session_callbacks_set_on_stream_close_callback(c, closed);
      return c;
    }();
    return callbacks;
  }
};

Http2::Http2(Connection& connection)
    : connection_(connection), progress_(connection.core.env.executor) {
  const Limits& limits = connection.core.options.limits;
  nghttp2_option* options = nullptr;
  SKIFF_ENSURE(nghttp2_option_new(&options) == 0, "nghttp2 is out of memory");
  nghttp2_option_set_no_closed_streams(options, 1);
  // Go's clients send such values, as in "Bearer " with an empty token, and its servers take them.
  nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(options, 1);
  nghttp2_option_set_no_auto_window_update(options, 1);  // see Callbacks::data
  nghttp2_option_set_max_continuations(options, limits.header_bytes / kMaxFrameBytes + 1);
  nghttp2_option_set_stream_reset_rate_limit(options, kResetBurst, kResetsPerSecond);
  nghttp2_mem allocator = counting_allocator(&session_bytes_);
  const int created =
      nghttp2_session_server_new3(&session_, Callbacks::all(), this, options, &allocator);
  nghttp2_option_del(options);
  SKIFF_ENSURE(created == 0, "nghttp2 is out of memory");
  const nghttp2_settings_entry settings[] = {
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, static_cast<std::uint32_t>(limits.streams)},
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindow},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<std::uint32_t>(limits.header_bytes)},
      // Responses are scheduled round-robin.
      {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
  };
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindow);
}

Http2::~Http2() { nghttp2_session_del(session_); }

// --- reading -------------------------------------------------------------------------------------

Task<void> Http2::serve() {
  connection_.arm(connection_.core.options.limits.idle);
  send();
  while (!is_finished()) {
    const std::span<char> input = connection_.core.scratch.input;
    const IoResult read = co_await connection_.stream.read_some(input);
    if (read.status == IoStatus::interrupted) continue;  // the connection may be finished
    if (read.status != IoStatus::ok) drop_connection();
    if (!dropped_) co_await receive(input.first(read.bytes));
  }
  if (!dropped_ && !connection_.core.stopping) co_await connection_.linger();
  drop_connection();
  remove_closed();
  while (!exchanges_.empty()) {
    co_await exchanges_.begin()->second->join();
    exchanges_.erase(exchanges_.begin());
  }
}

Task<void> Http2::receive(std::span<const char> bytes) {
  ssize_t consumed = 0;
  std::string rest;
  MemoryCharge rest_charge(connection_.memory);
  while (!dropped_) {
    in_nghttp2_ = true;
    consumed = nghttp2_session_mem_recv(
        session_, reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size());
    in_nghttp2_ = false;
    const std::vector<Http2Exchange*> deferred = std::exchange(awaiting_authentication_, {});
    if (consumed < 0 || deferred.empty()) break;
    bytes = bytes.subspan(static_cast<std::size_t>(consumed));
    if (rest.empty()) {  // other connections reuse the input buffer meanwhile
      bytes = rest.assign(bytes.data(), bytes.size());
      rest_charge.set(rest.size());
    }
    for (Http2Exchange* x : deferred) co_await x->authenticate();
    if (!connection_.stream.is_open()) drop_connection();  // evicted meanwhile
  }
  const std::vector<Http2Exchange*> ready = std::exchange(ready_, {});
  // Nothing would cancel a handler that starts after cancel().
  if (!canceled_) {
    for (Http2Exchange* x : ready) x->handle();
  }
  // For a connection whose handshake ended after the drain began. nghttp2 ignores a repetition.
  if (connection_.core.draining && !ready.empty()) nghttp2_submit_shutdown_notice(session_);
  send();
  if (consumed < 0) drop_connection();
  remove_closed();
  update_charge();
  // Only the newest stream can have an incomplete header.
  if (!exchanges_.empty()) exchanges_.rbegin()->second->charge_request();
}

void Http2::begin_exchange(std::int32_t stream) {
  const std::size_t limit = connection_.core.options.limits.streams;
  // A reset stream no longer counts for nghttp2, while its handler may still be at work.
  if (connection_.core.stopping || open_ >= 2 * limit) {
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream, NGHTTP2_REFUSED_STREAM);
    return;
  }
  auto created = std::make_unique<Http2Exchange>(*this, stream);
  nghttp2_session_set_stream_user_data(session_, stream, created.get());
  static constexpr nghttp2_extpri kIncremental{NGHTTP2_EXTPRI_DEFAULT_URGENCY, 1};
  nghttp2_session_change_extpri_stream_priority(session_, stream, &kIncremental, 1);
  exchanges_.emplace(stream, std::move(created));
  ++open_;
}

bool Http2::allow_overhead_frame() {
  const TimePoint now = connection_.core.env.clock->now();
  const std::chrono::duration<double> elapsed = now - overhead_frames_at_;
  overhead_frames_at_ = now;
  overhead_frames_ =
      std::max(0.0, overhead_frames_ - elapsed.count() * kOverheadFramesPerSecond) + 1;
  return overhead_frames_ <= kOverheadFrameBurst;
}

// --- writing -------------------------------------------------------------------------------------

void Http2::append_frames(std::string& frames) {
  in_nghttp2_ = true;
  while (frames.size() < kWriteBatchBytes) {
    const std::uint8_t* data = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &data);
    if (size <= 0) break;
    frames.append(reinterpret_cast<const char*>(data), static_cast<std::size_t>(size));
  }
  in_nghttp2_ = false;
}

IoStatus Http2::send_some() {
  IoStatus status = connection_.stream.write_now(unsent_);
  for (bool more = true; more && status == IoStatus::ok;) {
    unsent_.release();
    Outgoing batch;
    batch.head.swap(connection_.core.scratch.frames);
    append_frames(batch.head);
    more = !batch.head.empty();
    if (more) status = connection_.stream.write_now(batch);
    unsent_.head = batch.front();
    batch.head.clear();
    batch.head.swap(connection_.core.scratch.frames);
  }
  update_charge();
  return status;
}

void Http2::send() {
  gathered_bytes_ = 0;
  update_charge();
  if (in_nghttp2_ || writing_ || dropped_) return;  // the active caller drains the output
  const IoStatus status = send_some();
  if (status == IoStatus::would_block) {
    writing_ = true;
    connection_.tasks.spawn("http writer", write_rest());
  } else if (status != IoStatus::ok) {
    drop_connection();
  }
  if (is_finished()) connection_.stream.interrupt();
}

Task<void> Http2::write_rest() {
  IoStatus status = IoStatus::would_block;
  while (status == IoStatus::would_block && !dropped_) {
    co_await connection_.stream.writable();
    status = send_some();
  }
  writing_ = false;
  if (status != IoStatus::ok) drop_connection();
  if (is_finished()) connection_.stream.interrupt();
}

Task<void> Http2::send_gathered() {
  co_await yield();
  gathering_ = false;
  send();
}

std::size_t Http2::send_room(std::int32_t stream) {
  const std::int32_t window =
      std::min(nghttp2_session_get_stream_remote_window_size(session_, stream),
               nghttp2_session_get_remote_window_size(session_));
  if (writing_ || window <= 0) return 0;
  const std::size_t room = http::send_room(connection_.stream.native());
  return std::min(room, static_cast<std::size_t>(window)) / std::max<std::size_t>(handlers_, 1);
}

// --- closing -------------------------------------------------------------------------------------

bool Http2::is_finished() const noexcept {
  if (dropped_) return true;
  if (canceled_) return handlers_ == 0;
  return !writing_ && nghttp2_session_want_read(session_) == 0 &&
         nghttp2_session_want_write(session_) == 0;
}

void Http2::handler_returned(std::size_t response_bytes) {
  --handlers_;
  // For small responses, the system call and the TLS record are much of the cost.
  gathered_bytes_ += response_bytes;
  if (handlers_ > 0 && gathered_bytes_ < kMaxGatheredBytes && !dropped_) {
    if (!std::exchange(gathering_, true)) connection_.tasks.spawn("http writer", send_gathered());
    return;
  }
  send();
  if (is_finished()) connection_.stream.interrupt();
}

void Http2::exchange_ended() {
  if (--open_ == 0) connection_.arm(connection_.core.options.limits.idle);
}

void Http2::remove_closed() {
  std::erase_if(exchanges_, [](const auto& x) { return x.second->ended(); });
}

void Http2::drop_connection() {
  if (std::exchange(dropped_, true)) return;
  connection_.stream.shutdown_write();
  connection_.stream.close();
  for (const auto& [stream, x] : exchanges_) x->closed();
}

void Http2::watch_deadline(const Http2Exchange& exchange) {
  if (exchange.deadline() < connection_.deadline()) connection_.arm_until(exchange.deadline());
}

void Http2::go_away() {
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE,
                        nghttp2_session_get_last_proc_stream_id(session_), NGHTTP2_NO_ERROR,
                        nullptr, 0);
  send();
}

void Http2::expire() {
  if (open_ == 0) return go_away();
  const TimePoint now = connection_.core.env.clock->now();
  for (const auto& [stream, x] : exchanges_) {
    if (x->deadline() <= now) x->expire();
  }
  send();
  for (const auto& [stream, x] : exchanges_) watch_deadline(*x);
}

// This GOAWAY refuses no stream, not even one that is on its way (RFC 9113 section 6.8).
void Http2::drain() {
  nghttp2_submit_shutdown_notice(session_);
  send();
}

void Http2::stop() {
  for (const auto& [stream, x] : exchanges_) x->stop();
  go_away();
}

void Http2::cancel() {
  canceled_ = true;
  for (const auto& [stream, x] : exchanges_) x->cancel();
  connection_.stream.interrupt();
}

}  // namespace skiff::http

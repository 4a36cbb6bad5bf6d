// The HTTP/2 client.
#include "skiff/lib/http/h2c_client.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>

#include <map>

#include <fmt/format.h>
#include "server/http2_messages.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "sockets.hpp"
#include "stream.hpp"
#include "url_text.hpp"

namespace skiff::http {
namespace {

constexpr std::int32_t kClientConnectionWindow = 4 << 20;
constexpr std::size_t kClientWriteBatchBytes = 128 * 1024;
// Detects a failed host, so that new requests are not sent on a dead connection.
constexpr unsigned kTcpUserTimeoutMs = 10'000;

// State shared by a request and its connection.
struct StreamState {
  explicit StreamState(const Executor& executor) : changed(executor) {}
  Signal changed;
  std::string unsent;
  std::string unread;
  int status = 0;
  Headers headers;
  Headers trailers;
  std::size_t header_bytes = 0;
  bool headers_sent = false;
  bool finished = false;  // `unsent` ends the request body
  bool responded = false;
  bool header_only = false;
  bool complete = false;  // the whole response has arrived
  bool closed = false;
  std::uint32_t reset_code = NGHTTP2_NO_ERROR;
};

class H2cConnection {
 public:
  H2cConnection(const Executor& executor, const ClientOptions& options, int fd, Scratch& scratch);
  H2cConnection(const H2cConnection&) = delete;
  H2cConnection& operator=(const H2cConnection&) = delete;
  ~H2cConnection() { nghttp2_session_del(session_); }

  bool has_capacity() const {
    return stream_.is_open() && nghttp2_session_check_request_allowed(session_) != 0 &&
           streams_.size() < nghttp2_session_get_remote_settings(
                                 session_, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
  }
  // Returns the stream ID. `state` must stay alive until cancel().
  std::int32_t submit(OutgoingFields fields, StreamState& state);
  void resume(std::int32_t stream) {
    nghttp2_session_resume_data(session_, stream);
    pending_output_.notify_all();
  }
  void consume(std::int32_t stream, std::size_t bytes) {
    nghttp2_session_consume_stream(session_, stream, bytes);
    pending_output_.notify_all();
  }
  void cancel(std::int32_t stream) {
    if (streams_.erase(stream) == 0) return;
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream, NGHTTP2_CANCEL);
    pending_output_.notify_all();
  }

  void set_tls(SslPtr session) { stream_.set_tls(std::move(session)); }
  // Runs until the connection fails or is idle.
  Task<void> run(Clock* clock);
  // In place of run(): sends pending frames, or else waits for input. Closes on failure.
  Task<void> step();
  void close();

 private:
  struct Callbacks;
  // These return false when the connection has failed or ended.
  bool take_frames(Outgoing& out);
  Task<bool> send(Outgoing out);
  Task<bool> receive();

  Task<void> read();
  Task<void> write();
  Task<void> close_when_idle(Clock* clock);

  const ClientOptions& options_;
  Scratch& scratch_;
  Stream stream_;
  Signal pending_output_;
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, StreamState*> streams_;
};

// The callbacks only record state. Waiters resume in a later loop iteration.
struct H2cConnection::Callbacks {
  static StreamState* notify_stream(void* connection, std::int32_t stream) {
    const auto& all = static_cast<H2cConnection*>(connection)->streams_;
    const auto found = all.find(stream);
    if (found == all.end()) return nullptr;
    found->second->changed.notify_all();
    return found->second;
  }

  static int header(nghttp2_session*, const nghttp2_frame* frame, const std::uint8_t* name,
                    std::size_t name_size, const std::uint8_t* value, std::size_t value_size,
                    std::uint8_t, void* connection) {
    constexpr std::size_t kFieldCost = 32;
    StreamState* state = notify_stream(connection, frame->hd.stream_id);
    if (state == nullptr) return 0;
    state->header_bytes += name_size + value_size + kFieldCost;
    if (state->header_bytes > static_cast<H2cConnection*>(connection)->options_.max_header_bytes) {
      return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    std::string key(name, name + name_size);
    std::string text(value, value + value_size);
    if (key == ":status") {
      std::from_chars(text.data(), text.data() + text.size(), state->status);
    } else if (state->status >= 200) {
      (state->responded ? state->trailers : state->headers).add(std::move(key), std::move(text));
    }
    return 0;
  }

  static int data(nghttp2_session* session, std::uint8_t, std::int32_t stream,
                  const std::uint8_t* bytes, std::size_t size, void* connection) {
    // One slow reader must not hold up the other streams.
    nghttp2_session_consume_connection(session, size);
    if (StreamState* state = notify_stream(connection, stream))
      state->unread.append(reinterpret_cast<const char*>(bytes), size);
    return 0;
  }

  static int received(nghttp2_session*, const nghttp2_frame* frame, void* connection) {
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    StreamState* state = notify_stream(connection, frame->hd.stream_id);
    if (state == nullptr || state->status < 200) return 0;
    state->complete = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (!std::exchange(state->responded, true)) state->header_only = state->complete;
    return 0;
  }

  static int sent(nghttp2_session*, const nghttp2_frame* frame, void* connection) {
    if (frame->hd.type != NGHTTP2_HEADERS) return 0;
    if (StreamState* state = notify_stream(connection, frame->hd.stream_id))
      state->headers_sent = true;
    return 0;
  }

  static int closed(nghttp2_session*, std::int32_t stream, std::uint32_t code, void* connection) {
    if (StreamState* state = notify_stream(connection, stream)) {
      state->closed = true;
      state->reset_code = code;
    }
    static_cast<H2cConnection*>(connection)->streams_.erase(stream);
    return 0;
  }

  static int not_sent(nghttp2_session* session, const nghttp2_frame* frame, int, void* connection) {
    return frame->hd.type == NGHTTP2_HEADERS ? closed(session, frame->hd.stream_id, 0, connection)
                                             : 0;
  }

  static ssize_t body(nghttp2_session*, std::int32_t stream, std::uint8_t* into, std::size_t size,
                      std::uint32_t* flags, nghttp2_data_source*, void* connection) {
    StreamState* state = notify_stream(connection, stream);
    if (state == nullptr || (state->unsent.empty() && !state->finished))
      return NGHTTP2_ERR_DEFERRED;
    size = state->unsent.copy(reinterpret_cast<char*>(into), size);
    state->unsent.erase(0, size);
    if (state->unsent.empty() && state->finished) *flags |= NGHTTP2_DATA_FLAG_EOF;
    return static_cast<ssize_t>(size);
  }
};

H2cConnection::H2cConnection(const Executor& executor, const ClientOptions& options, int fd,
                             Scratch& scratch)
    : options_(options),
      scratch_(scratch),
      stream_(executor, fd, scratch),
      pending_output_(executor) {
  ::setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &kTcpUserTimeoutMs, sizeof kTcpUserTimeoutMs);
  nghttp2_session_callbacks* c = nullptr;
  nghttp2_option* o = nullptr;
  SKIFF_ENSURE(nghttp2_session_callbacks_new(&c) == 0 && nghttp2_option_new(&o) == 0,
               "nghttp2 is out of memory");
  nghttp2_session_callbacks_set_on_header_callback(c, Callbacks::header);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(c, Callbacks::data);
  nghttp2_session_callbacks_set_on_frame_recv_callback(c, Callbacks::received);
  nghttp2_session_callbacks_set_on_frame_send_callback(c, Callbacks::sent);
  nghttp2_session_callbacks_set_on_frame_not_send_callback(c, Callbacks::not_sent);
  nghttp2_session_callbacks_set_on_stream_close_callback(c, Callbacks::closed);
  nghttp2_option_set_no_auto_window_update(o, 1);
  SKIFF_ENSURE(nghttp2_session_client_new2(&session_, c, this, o) == 0, "nghttp2 is out of memory");
  nghttp2_option_del(o);
  nghttp2_session_callbacks_del(c);
  const nghttp2_settings_entry settings[] = {
      {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}, {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kH2cWindowBytes}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kClientConnectionWindow);
}

std::int32_t H2cConnection::submit(OutgoingFields fields, StreamState& state) {
  const auto& list = fields.list();
  const nghttp2_data_provider body{{}, Callbacks::body};
  const std::int32_t stream = nghttp2_submit_request(session_, nullptr, list.data(), list.size(),
                                                     state.finished ? nullptr : &body, nullptr);
  state.closed = stream < 0;
  if (!state.closed) streams_[stream] = &state;
  pending_output_.notify_all();
  return stream;
}

Task<void> H2cConnection::run(Clock* clock) {
  const TimePoint limit = clock->now() + options_.connect_timeout;
  co_await race(stream_.writable(), clock->sleep_until(limit));
  if (clock->now() >= limit || connect_error(stream_.native()) != 0) co_return;
  if (stream_.tls() != nullptr) {
    const auto handshake = co_await race_for(stream_.handshake(), clock->sleep_until(limit));
    if (!handshake || !*handshake || !speaks_http2(*stream_.tls())) co_return;
  }
  co_await race(race(read(), write()), close_when_idle(clock));
}

void H2cConnection::close() {
  stream_.close();
  while (!streams_.empty()) Callbacks::closed(session_, streams_.begin()->first, 0, this);
}

bool H2cConnection::take_frames(Outgoing& out) {
  while (out.head.size() < kClientWriteBatchBytes) {
    const std::uint8_t* frames = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &frames);
    if (size < 0) return false;
    if (size == 0) break;
    out.head.append(reinterpret_cast<const char*>(frames), static_cast<std::size_t>(size));
  }
  return !out.head.empty() || nghttp2_session_want_read(session_) != 0;
}

Task<bool> H2cConnection::send(Outgoing out) {
  IoStatus status = stream_.write_now(out);
  for (; status == IoStatus::would_block; status = stream_.write_now(out)) {
    co_await stream_.writable();
  }
  co_return status == IoStatus::ok;
}

Task<bool> H2cConnection::receive() {
  const IoResult got = co_await stream_.read_some(scratch_.input);
  const auto* bytes = reinterpret_cast<const std::uint8_t*>(scratch_.input.data());
  co_return got.status == IoStatus::ok&& nghttp2_session_mem_recv(session_, bytes, got.bytes) >= 0;
}

Task<void> H2cConnection::read() {
  while (nghttp2_session_want_read(session_) != 0) {
    if (!co_await receive()) co_return;
    pending_output_.notify_all();
  }
}

Task<void> H2cConnection::write() {
  for (Outgoing out; take_frames(out); out = Outgoing()) {
    if (out.head.empty()) {
      co_await pending_output_.wait();
    } else if (!co_await send(std::move(out))) {
      co_return;
    }
  }
}

Task<void> H2cConnection::step() {
  Outgoing out;
  if (!take_frames(out) || streams_.empty()) co_return close();
  Task<bool> transfer = out.head.empty() ? receive() : send(std::move(out));
  if (!co_await std::move(transfer)) close();
}

Task<void> H2cConnection::close_when_idle(Clock* clock) {
  do {
    co_await clock->sleep_for(options_.idle_timeout);
  } while (!streams_.empty());
  close();  // at once: no request may choose it while the other tasks end
}

class Call : public RequestStream {
 public:
  Call(const Executor& executor, std::shared_ptr<H2cConnection> connection, OutgoingFields fields,
       bool bodiless)
      : connection_(std::move(connection)), stream_state_(executor) {
    stream_state_.finished = bodiless;
    stream_ = connection_->submit(std::move(fields), stream_state_);
  }
  ~Call() override { connection_->cancel(stream_); }

  Task<Result<void>> headers_sent() { return wait_until(&stream_state_.headers_sent); }
  Task<Result<void>> responded() override { return wait_until(&stream_state_.responded); }

  Task<Result<void>> write(std::string part) override {
    stream_state_.unsent = std::move(part);
    connection_->resume(stream_);
    while (!stream_state_.unsent.empty() && !stream_state_.closed) co_await progress();
    co_return stream_state_.unsent.empty() ? Result<void>() : stream_error();
  }
  Task<Result<void>> finish() override {
    stream_state_.finished = true;
    return write("");
  }

  int status() const noexcept override { return stream_state_.status; }
  const Headers& headers() const noexcept override { return stream_state_.headers; }
  bool header_only() const noexcept override { return stream_state_.header_only; }
  Headers trailers() const override { return stream_state_.trailers; }
  std::unique_ptr<ByteStream> upgraded() override { return nullptr; }

  Task<Result<std::string>> read() override {
    while (stream_state_.unread.empty() && !stream_state_.complete) {
      if (stream_state_.closed) co_return stream_error();
      co_await progress();
    }
    connection_->consume(stream_, stream_state_.unread.size());
    co_return std::exchange(stream_state_.unread, std::string());
  }
  Task<Result<std::string>> read_all(std::size_t limit) override {
    std::string all;
    while (all.size() <= limit) {
      SKIFF_CO_TRY(const std::string part, co_await read());
      if (part.empty()) co_return all;
      all += part;
    }
    co_return Error{Code::too_large, "the response is too long"};
  }

 protected:
  H2cConnection& connection() { return *connection_; }

 private:
  // Returns when the stream's state may have changed.
  virtual Task<void> progress() { return stream_state_.changed.wait(); }

  Error stream_error() const {
    if (const std::uint32_t code = stream_state_.reset_code; code != NGHTTP2_NO_ERROR)
      return unavailable(fmt::format("the stream was reset: {}", nghttp2_http2_strerror(code)));
    return {Code::unavailable, "the server has ended the stream, or cannot be reached"};
  }
  Task<Result<void>> wait_until(const bool* flag) {
    while (!*flag && !stream_state_.closed) co_await progress();
    co_return *flag ? Result<void>() : stream_error();
  }

  std::shared_ptr<H2cConnection> connection_;
  StreamState stream_state_;
  std::int32_t stream_ = 0;
};

// A connection for a single request, which therefore needs no task of its own.
struct DedicatedConnection {
  DedicatedConnection(const Executor& executor, int fd, std::size_t max_header_bytes)
      : options{.max_header_bytes = max_header_bytes}, connection(executor, options, fd, scratch) {}
  ClientOptions options;
  Scratch scratch;
  H2cConnection connection;
};

class DedicatedCall final : public Call {
 public:
  using Call::Call;

 private:
  Task<void> progress() override { return connection().step(); }
};

OutgoingFields request_fields(const Url& url, const ClientRequest& request,
                              std::optional<std::uint64_t> length) {
  OutgoingFields out;
  out.add(":method",
          request.method == Method::other ? request.method_name : name_of(request.method));
  out.add(":scheme", url.tls ? "https" : "http");
  const std::string* host = request.headers.find("Host");
  out.add(":authority", host != nullptr ? *host : std::string(written_authority(request.url)));
  out.add(":path", url.target);
  out.add("te", "trailers");
  for (const Headers::Field& f : request.headers) {
    if (!iequals(f.name, "Host")) out.add(f.name, f.value);
  }
  if (length > 0U) out.add("content-length", fmt::to_string(*length));
  return out;
}

}  // namespace

struct H2cClient::State : std::enable_shared_from_this<State> {
  State(Env e, TaskGroup& g, ClientOptions o)
      : env(std::move(e)), group(g), options(std::move(o)) {}

  using Connections = std::multimap<std::string, std::shared_ptr<H2cConnection>>;  // by origin

  Result<std::shared_ptr<H2cConnection>> connection_to(const Url& url) {
    const std::string origin = (url.tls ? "https://" : "http://") + url.authority();
    for (auto [at, end] = connections.equal_range(origin); at != end; ++at) {
      if (at->second->has_capacity()) return at->second;
    }
    if (!is_numeric(url.host))
      return Error{Code::bad_request, url.host + " is not a valid IP address"};
    SKIFF_TRY(const auto endpoints, resolve(url.host, url.port));
    SKIFF_TRY(SslPtr session, tls_session(url));
    SKIFF_TRY(const int fd, start_connect(endpoints.front()));
    auto connection = std::make_shared<H2cConnection>(env.executor, options, fd, scratch);
    if (session) connection->set_tls(std::move(session));
    group.spawn("h2c connection", run(shared_from_this(), connections.emplace(origin, connection)));
    return connection;
  }

  // Null for cleartext.
  Result<SslPtr> tls_session(const Url& url) {
    if (!url.tls) return SslPtr();
    if (!tls) {
      SKIFF_TRY(tls, TlsContext::for_client(options.tls));
    }
    SKIFF_TRY(SslPtr session, tls->client_session(env.clock->wall(), url.host));
    offer_http2(*session);
    return session;
  }

  static Task<void> run(std::shared_ptr<State> self, Connections::iterator at) {
    const ScopeExit end([&] {
      at->second->close();
      self->connections.erase(at);
    });
    co_await at->second->run(self->env.clock);
  }

  Env env;
  TaskGroup& group;
  ClientOptions options;
  Scratch scratch = {};
  std::shared_ptr<const TlsContext> tls = nullptr;  // until the first https request
  Connections connections = {};
};

H2cClient::H2cClient(Env env, TaskGroup& group, ClientOptions options)
    : state_(std::make_shared<State>(std::move(env), group, std::move(options))) {}

H2cClient::~H2cClient() = default;

Task<Result<std::unique_ptr<RequestStream>>> H2cClient::begin(ClientRequest request,
                                                              std::optional<std::uint64_t> length) {
  SKIFF_CO_TRY(const Url url, Url::parse(request.url));
  SKIFF_CO_TRY(auto connection, state_->connection_to(url));
  auto call = std::make_unique<Call>(state_->env.executor, std::move(connection),
                                     request_fields(url, request, length), length == 0U);
  // A server may allow no stream at all.
  const auto sent = co_await race_for(
      call->headers_sent(), state_->env.clock->sleep_for(state_->options.connect_timeout));
  if (!sent || !*sent)
    co_return Error{Code::unavailable, url.authority() + " did not accept the request"};
  if (request.sent != nullptr) *request.sent = true;
  co_return std::unique_ptr<RequestStream>(std::move(call));
}

Result<std::unique_ptr<RequestStream>> begin_h2c_request(const Executor& executor, UniqueFd socket,
                                                         const ClientRequest& request,
                                                         std::size_t max_header_bytes) {
  SKIFF_TRY(const Url url, Url::parse(request.url));
  const auto owner =
      std::make_shared<DedicatedConnection>(executor, socket.release(), max_header_bytes);
  std::shared_ptr<H2cConnection> connection(owner, &owner->connection);
  return std::unique_ptr<RequestStream>(std::make_unique<DedicatedCall>(
      executor, std::move(connection), request_fields(url, request, std::nullopt), false));
}

}  // namespace skiff::http

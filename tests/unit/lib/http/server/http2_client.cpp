#include "http2_client.hpp"

#include <openssl/ssl.h>

#include "server/http2_messages.hpp"

namespace skiff::http::test {

struct Http2Client::Callbacks {
  static Http2Client& client(void* self) { return *static_cast<Http2Client*>(self); }

  static int header(nghttp2_session* /*session*/, const nghttp2_frame* frame,
                    const std::uint8_t* name, std::size_t name_size, const std::uint8_t* value,
                    std::size_t value_size, std::uint8_t /*flags*/, void* self) {
    Reply& response = client(self).answers_[frame->hd.stream_id];
    std::string key(reinterpret_cast<const char*>(name), name_size);
    std::string text(reinterpret_cast<const char*>(value), value_size);
    if (key == ":status") {
      response.status = std::stoi(text);
    } else {
      response.headers.add(std::move(key), std::move(text));
    }
    return 0;
  }
  static int data(nghttp2_session* /*session*/, std::uint8_t /*flags*/, std::int32_t stream,
                  const std::uint8_t* bytes, std::size_t size, void* self) {
    client(self).answers_[stream].body.append(reinterpret_cast<const char*>(bytes), size);
    return 0;
  }
  static int closed(nghttp2_session* /*session*/, std::int32_t stream, std::uint32_t error,
                    void* self) {
    Reply& response = client(self).answers_[stream];
    response.ended = true;
    response.error = error;
    return 0;
  }
  static int frame_received(nghttp2_session* /*session*/, const nghttp2_frame* frame, void* self) {
    if (frame->hd.type == NGHTTP2_GOAWAY) {
      client(self).goaway_ = static_cast<int>(frame->goaway.error_code);
    }
    return 0;
  }
  static ssize_t body(nghttp2_session* /*session*/, std::int32_t stream, std::uint8_t* into,
                      std::size_t size, std::uint32_t* flags, nghttp2_data_source* source,
                      void* self) {
    if (source->fd != 0) return NGHTTP2_ERR_DEFERRED;
    std::string& rest = client(self).bodies_[stream];
    const std::size_t n = std::min(size, rest.size());
    std::memcpy(into, rest.data(), n);
    rest.erase(0, n);
    if (rest.empty()) *flags |= NGHTTP2_DATA_FLAG_EOF;
    return static_cast<ssize_t>(n);
  }
};

namespace {

int connect_now(std::uint16_t port) {
  const auto endpoints = resolve("127.0.0.1", port);
  const Result<int> fd = start_connect(endpoints->front());
  REQUIRE(fd.has_value());
  return *fd;
}

}  // namespace

Http2Client::Http2Client(Env env, std::uint16_t port, bool manual_flow_control)
    : env_(env), stream_(env.executor, connect_now(port), scratch_) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_session_callbacks_new(&callbacks);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, Callbacks::header);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, Callbacks::data);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, Callbacks::closed);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, Callbacks::frame_received);
  nghttp2_option* options = nullptr;
  nghttp2_option_new(&options);
  nghttp2_option_set_no_auto_window_update(options, manual_flow_control ? 1 : 0);
  nghttp2_session_client_new2(&session_, callbacks, this, options);
  nghttp2_option_del(options);
  nghttp2_session_callbacks_del(callbacks);
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, nullptr, 0);
  // The connection's own window must not hold up the streams.
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, 1 << 30);
}

Http2Client::~Http2Client() { nghttp2_session_del(session_); }

Task<bool> Http2Client::connect() {
  TlsClientOptions options;
  options.insecure_skip_verify = true;
  const auto context = TlsContext::for_client(options);
  SslPtr ssl = *(*context)->client_session(env_.clock->wall(), "127.0.0.1");
  static constexpr unsigned char kProtocols[] = "\x02h2\x08http/1.1";
  SSL_set_alpn_protos(ssl.get(), kProtocols, sizeof kProtocols - 1);
  stream_.set_tls(std::move(ssl));
  co_await stream_.writable();
  const Result<void> handshake = co_await stream_.handshake();
  INFO((handshake ? "" : handshake.error().message));
  CHECK(handshake.has_value());
  co_return speaks_http2(*stream_.tls());
}

std::int32_t Http2Client::submit(std::string_view method, std::string_view path,
                                 const Headers& headers, const nghttp2_data_provider* body) {
  OutgoingFields fields;
  fields.add(":method", method);
  fields.add(":scheme", "https");
  fields.add(":authority", "127.0.0.1");
  fields.add(":path", path);
  for (const Headers::Field& f : headers) fields.add(f.name, f.value);
  const auto& list = fields.list();
  const std::int32_t stream =
      nghttp2_submit_request(session_, nullptr, list.data(), list.size(), body, nullptr);
  REQUIRE(stream > 0);
  return stream;
}

std::int32_t Http2Client::send_request(std::string_view method, std::string_view path,
                                       std::string body, const Headers& headers) {
  nghttp2_data_provider provider{};
  provider.read_callback = Callbacks::body;
  const std::int32_t stream = submit(method, path, headers, body.empty() ? nullptr : &provider);
  bodies_[stream] = std::move(body);
  return stream;
}

std::int32_t Http2Client::send_header_only(std::string_view path) {
  nghttp2_data_provider provider{};
  provider.source.fd = 1;
  provider.read_callback = Callbacks::body;
  return submit("POST", path, {}, &provider);
}

void Http2Client::reset(std::int32_t stream) {
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream, NGHTTP2_CANCEL);
}

void Http2Client::consume(std::int32_t stream) {
  Reply& a = answers_[stream];
  nghttp2_session_consume(session_, stream, a.body.size());
  a.body.clear();
}

Task<void> Http2Client::send_raw(std::string bytes) {
  Outgoing out;
  out.head = std::move(bytes);
  while (stream_.write_now(out) == IoStatus::would_block) co_await stream_.writable();
}

Task<Result<void>> Http2Client::turn() {
  // The caller may cancel at any point; unsent data stays buffered.
  for (;;) {
    while (stream_.write_now(unsent_) == IoStatus::would_block) co_await stream_.writable();
    unsent_ = Outgoing();
    const std::uint8_t* data = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &data);
    if (size <= 0) break;
    unsent_.head.assign(reinterpret_cast<const char*>(data), static_cast<std::size_t>(size));
  }
  const IoResult read = co_await stream_.read_some(scratch_.input);
  ended_ = read.status != IoStatus::ok;
  if (!ended_) {
    nghttp2_session_mem_recv(session_, reinterpret_cast<const std::uint8_t*>(scratch_.input.data()),
                             read.bytes);
  }
  co_return Result<void>{};
}

Task<bool> Http2Client::until(std::function<bool()> condition) {
  const TimePoint latest = env_.clock->now() + 15s;
  while (!condition()) {
    if (ended_ || env_.clock->now() > latest) co_return false;
    // Conditions may depend on the server alone: look again soon.
    (void)co_await with_timeout(*env_.clock, 20ms, std::string(), turn());
  }
  co_return true;
}

std::string frame(std::uint8_t type, std::uint8_t flags, std::uint32_t stream,
                  std::string_view payload) {
  std::string out;
  for (const int shift : {16, 8, 0}) out += static_cast<char>(payload.size() >> shift);
  out += static_cast<char>(type);
  out += static_cast<char>(flags);
  for (const int shift : {24, 16, 8, 0}) out += static_cast<char>(stream >> shift);
  out += payload;
  return out;
}

}  // namespace skiff::http::test

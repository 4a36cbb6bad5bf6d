#include "transport.hpp"

#include <boost/asio/write.hpp>
#include <cstring>

#include "skiff/lib/grpc/grpc.hpp"

namespace skiff::grpc {
namespace {

constexpr std::size_t kLengthPrefixBytes = 5;

Error transport_error(const std::string& reason) {
  return {Code::unavailable, "rpc error: code = Unavailable desc = " + reason};
}

nghttp2_nv as_nv(const Header& h) {
  const auto bytes = [](std::string_view text) {
    // nghttp2 copies the data and never modifies it.
    return reinterpret_cast<std::uint8_t*>(const_cast<char*>(text.data()));
  };
  return {bytes(h.name), bytes(h.value), h.name.size(), h.value.size(), NGHTTP2_NV_FLAG_NONE};
}

std::vector<nghttp2_nv> as_nvs(const std::vector<Header>& headers) {
  std::vector<nghttp2_nv> out;
  out.reserve(headers.size());
  for (const Header& h : headers) out.push_back(as_nv(h));
  return out;
}

}  // namespace

// nghttp2 callbacks. A body is a std::string; the stream's user data counts the bytes sent.
struct Callbacks {
  static Transport& transport(void* user) { return *static_cast<Transport*>(user); }

  static int header(nghttp2_session* /*session*/, const nghttp2_frame* frame,
                    const std::uint8_t* name, std::size_t name_size, const std::uint8_t* value,
                    std::size_t value_size, std::uint8_t /*flags*/, void* user) {
    transport(user).events_.on_header(frame->hd.stream_id,
                                      {reinterpret_cast<const char*>(name), name_size},
                                      {reinterpret_cast<const char*>(value), value_size});
    return 0;
  }
  static int data(nghttp2_session* session, std::uint8_t /*flags*/, std::int32_t stream,
                  const std::uint8_t* bytes, std::size_t size, void* user) {
    if (!transport(user).events_.on_data(stream, {reinterpret_cast<const char*>(bytes), size})) {
      nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream, NGHTTP2_CANCEL);
    }
    return 0;
  }
  static int frame(nghttp2_session* /*session*/, const nghttp2_frame* frame, void* user) {
    const bool last = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    const bool is_message_frame =
        frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS;
    if (last && is_message_frame) transport(user).events_.on_end(frame->hd.stream_id);
    return 0;
  }
  static int close(nghttp2_session* /*session*/, std::int32_t stream, std::uint32_t error,
                   void* user) {
    transport(user).trailers_.erase(stream);
    transport(user).events_.on_close(stream, error);
    return 0;
  }
  static ssize_t read(nghttp2_session* session, std::int32_t stream, std::uint8_t* into,
                      std::size_t size, std::uint32_t* flags, nghttp2_data_source* source,
                      void* user) {
    const auto& body = *static_cast<const std::string*>(source->ptr);
    auto sent = reinterpret_cast<std::uintptr_t>(nghttp2_session_get_stream_user_data(  // NOLINT
        session, stream));
    const std::size_t n = std::min(size, body.size() - sent);
    std::memcpy(into, body.data() + sent, n);
    sent += n;
    nghttp2_session_set_stream_user_data(session, stream,
                                         reinterpret_cast<void*>(sent));  // NOLINT
    if (sent < body.size()) return static_cast<ssize_t>(n);
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    const auto trailers = transport(user).trailers_.find(stream);
    if (trailers == transport(user).trailers_.end()) return static_cast<ssize_t>(n);
    *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    std::vector<Header> headers;
    for (const auto& [name, value] : trailers->second) headers.push_back({name, value});
    const auto nvs = as_nvs(headers);
    nghttp2_submit_trailer(session, stream, nvs.data(), nvs.size());
    return static_cast<ssize_t>(n);
  }
};

Transport::Transport(Socket socket, Side side, StreamEvents& events)
    : socket_(std::move(socket)), events_(events) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_session_callbacks_new(&callbacks);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, Callbacks::header);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, Callbacks::data);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, Callbacks::frame);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, Callbacks::close);
  const auto make = side == Side::client ? nghttp2_session_client_new : nghttp2_session_server_new;
  make(&session_, callbacks, this);
  nghttp2_session_callbacks_del(callbacks);
  SKIFF_ENSURE(session_ != nullptr, "failed to create an nghttp2 session");
  const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 100}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, 1);
}

Transport::~Transport() { nghttp2_session_del(session_); }

Result<std::int32_t> Transport::request(const std::vector<Header>& headers,
                                        const std::string* body) {
  const auto nvs = as_nvs(headers);
  nghttp2_data_provider provider{};
  provider.source.ptr = const_cast<std::string*>(body);
  provider.read_callback = Callbacks::read;
  const std::int32_t stream =
      nghttp2_submit_request(session_, nullptr, nvs.data(), nvs.size(), &provider, nullptr);
  if (stream < 0) return transport_error(nghttp2_strerror(stream));
  return stream;
}

Result<void> Transport::respond(std::int32_t stream, const std::vector<Header>& headers,
                                const std::string* body, const std::vector<Header>& trailers) {
  const auto nvs = as_nvs(headers);
  nghttp2_data_provider provider{};
  provider.source.ptr = const_cast<std::string*>(body);
  provider.read_callback = Callbacks::read;
  auto& kept = trailers_[stream];
  for (const Header& h : trailers) kept.emplace_back(h.name, h.value);
  nghttp2_session_set_stream_user_data(session_, stream, nullptr);
  const int error = nghttp2_submit_response(session_, stream, nvs.data(), nvs.size(),
                                            body != nullptr ? &provider : nullptr);
  if (error != 0) return transport_error(nghttp2_strerror(error));
  return {};
}

Task<Result<void>> Transport::flush() {
  for (;;) {
    const std::uint8_t* bytes = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &bytes);
    if (size < 0) co_return transport_error(nghttp2_strerror(static_cast<int>(size)));
    if (size == 0) co_return Result<void>();
    boost::system::error_code ec;
    const asio::const_buffer buffer(bytes, static_cast<std::size_t>(size));
    co_await asio::async_write(socket_, buffer, asio::redirect_error(asio::use_awaitable, ec));
    if (ec) co_return transport_error(ec.message());
  }
}

Task<Result<bool>> Transport::receive() {
  std::uint8_t input[8192];
  boost::system::error_code ec;
  const std::size_t size = co_await socket_.async_read_some(
      asio::buffer(input), asio::redirect_error(asio::use_awaitable, ec));
  if (ec == asio::error::eof) co_return false;
  if (ec) co_return transport_error(ec.message());
  const ssize_t used = nghttp2_session_mem_recv(session_, input, size);
  if (used < 0) co_return transport_error(nghttp2_strerror(static_cast<int>(used)));
  co_return nghttp2_session_want_read(session_) != 0 || nghttp2_session_want_write(session_) != 0;
}

std::string frame_message(std::string_view message) {
  std::string out(1, '\0');
  for (const int shift : {24, 16, 8, 0}) out += static_cast<char>(message.size() >> shift);
  out += message;
  return out;
}

Result<std::optional<std::string>> take_message(std::string& input, std::size_t limit) {
  if (input.size() < kLengthPrefixBytes) return std::optional<std::string>();
  std::size_t size = 0;
  for (std::size_t i = 1; i < kLengthPrefixBytes; ++i) {
    size = size << 8U | static_cast<unsigned char>(input[i]);
  }
  if (input[0] != '\0' || size > limit) {
    return Error{Code::bad_request, input[0] != '\0' ? "unexpected compressed message"
                                                     : "a message is longer than " +
                                                           std::to_string(limit >> 20U) + " MiB"};
  }
  if (input.size() - kLengthPrefixBytes < size) return std::optional<std::string>();
  std::string message = input.substr(kLengthPrefixBytes, size);
  input.erase(0, kLengthPrefixBytes + size);
  return std::optional<std::string>(std::move(message));
}

}  // namespace skiff::grpc

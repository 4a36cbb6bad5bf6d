#include "channel_client.hpp"

#include "skiff/http/byte_stream.hpp"

namespace skiff::kubectl {
namespace {

constexpr int kContinues = 0;
constexpr int kBinary = 2;
constexpr int kGoodbye = 8;
constexpr int kPing = 9;
constexpr int kPong = 10;
constexpr std::uint64_t kLargest = 64U << 20U;

}  // namespace

struct ChannelClient::State {
  State(Env e, std::unique_ptr<http::ByteStream> b)
      : env(e), bytes(std::move(b)), written(e.executor) {}
  Env env;
  std::unique_ptr<http::ByteStream> bytes;
  Signal written;
  bool writing = false;
  std::string buffer;
  int channel = -1;  // of the message that is being read
};

Result<std::optional<ServerFrame>> take_frame(std::string& buffer) {
  const auto byte = [&](std::size_t i) { return static_cast<unsigned char>(buffer[i]); };
  if (buffer.size() < 2) return std::optional<ServerFrame>();
  if ((byte(0) & 0x70U) != 0 || (byte(1) & 0x80U) != 0)
    return bad_request("the server sent an invalid WebSocket frame");
  std::uint64_t size = byte(1) & 0x7fU;
  std::size_t head = 2;
  const std::size_t more = size == 126 ? 2 : size == 127 ? 8 : 0;
  if (buffer.size() < head + more) return std::optional<ServerFrame>();
  if (more > 0) {
    size = 0;
    for (std::size_t i = 0; i < more; ++i) size = size << 8U | byte(head + i);
    head += more;
  }
  if (size > kLargest)
    return bad_request("the server sent a WebSocket frame of " + std::to_string(size) + " bytes");
  if (buffer.size() < head + size) return std::optional<ServerFrame>();
  ServerFrame frame;
  frame.opcode = byte(0) & 0x0fU;
  frame.last = (byte(0) & 0x80U) != 0;
  frame.bytes = buffer.substr(head, size);
  buffer.erase(0, head + size);
  return std::optional(std::move(frame));
}

std::string make_frame(int opcode, std::string_view bytes, std::uint32_t mask) {
  std::string out;
  out += static_cast<char>(0x80 | opcode);
  const std::size_t size = bytes.size();
  const int more = size < 126 ? 0 : size <= 0xffff ? 2 : 8;
  out += static_cast<char>(0x80U | (more == 0 ? size : more == 2 ? 126U : 127U));
  for (int i = more - 1; i >= 0; --i) out += static_cast<char>(size >> (8 * i) & 0xffU);
  char key[4];
  for (int i = 0; i < 4; ++i) key[i] = static_cast<char>(mask >> (8 * i) & 0xffU);
  out.append(key, 4);
  for (std::size_t i = 0; i < size; ++i) out += static_cast<char>(bytes[i] ^ key[i % 4]);
  return out;
}

ChannelClient::ChannelClient(std::unique_ptr<State> state) : state_(std::move(state)) {}
ChannelClient::~ChannelClient() = default;

Task<Result<std::unique_ptr<ChannelClient>>> ChannelClient::open(Session* s, std::string path,
                                                                 std::string protocol) {
  // Any sixteen bytes in base64 will do: that nothing between answers from memory is seen to by
  // TLS.
  std::string key;
  for (int i = 0; i < 21; ++i) key += static_cast<char>('a' + s->env.random->next() % 26);
  http::ClientRequest request;
  request.url = std::move(path);
  request.headers.add("Upgrade", "websocket");
  request.headers.add("Sec-WebSocket-Version", "13");
  request.headers.add("Sec-WebSocket-Key", key + "A==");
  request.headers.add("Sec-WebSocket-Protocol", std::move(protocol));
  request.timeout = 60s;
  SKIFF_CO_TRY(auto answer, co_await s->client.stream(std::move(request)));
  if (answer->status() != 101) {
    SKIFF_CO_TRY(const std::string body, co_await answer->read_all(1U << 20U));
    co_return client::error_from_answer(answer->status(), body);
  }
  auto state = std::make_unique<State>(s->env, answer->upgraded());
  co_return std::unique_ptr<ChannelClient>(new ChannelClient(std::move(state)));
}

Task<Result<std::optional<ChannelClient::Piece>>> ChannelClient::next() {
  for (;;) {
    SKIFF_CO_TRY(auto frame, take_frame(state_->buffer));
    if (!frame) {
      const auto more = co_await state_->bytes->read();
      if (!more || more->empty()) co_return std::optional<Piece>();
      state_->buffer += *more;
      continue;
    }
    if (frame->opcode == kGoodbye) co_return std::optional<Piece>();
    if (frame->opcode == kPing) {
      SKIFF_CO_CHECK(co_await send(kPong, std::move(frame->bytes)));
      continue;
    }
    if (frame->opcode == kPong) continue;
    if (frame->opcode != kContinues) {
      if (frame->bytes.empty()) continue;
      state_->channel = static_cast<unsigned char>(frame->bytes[0]);
      frame->bytes.erase(0, 1);
    }
    if (frame->bytes.empty()) continue;
    Piece piece;
    piece.channel = state_->channel;
    piece.bytes = std::move(frame->bytes);
    co_return std::optional(std::move(piece));
  }
}

Task<Result<void>> ChannelClient::send(int opcode, std::string message) {
  while (state_->writing) co_await state_->written.wait();
  state_->writing = true;
  const auto mask = static_cast<std::uint32_t>(state_->env.random->next());
  http::Buffers frame;
  frame.emplace_back(make_frame(opcode, message, mask));
  const Result<void> done = co_await state_->bytes->write(std::move(frame));
  state_->writing = false;
  state_->written.notify_all();
  co_return done;
}

Task<Result<void>> ChannelClient::write(int channel, std::string bytes) {
  bytes.insert(0, 1, static_cast<char>(channel));
  co_return co_await send(kBinary, std::move(bytes));
}

Task<Result<void>> ChannelClient::finish(int channel) {
  std::string message = {static_cast<char>(255), static_cast<char>(channel)};
  co_return co_await send(kBinary, std::move(message));
}

void ChannelClient::close() { state_->bytes->close(); }

}  // namespace skiff::kubectl

#include "channel_client.hpp"

#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::kubectl {
namespace {

Task<Result<std::unique_ptr<http::ResponseStream>>> request_upgrade(Session* s, std::string path,
                                                                    http::Headers headers) {
  SKIFF_CO_TRY(auto response,
               co_await s->client.stream(
                   {.url = std::move(path), .headers = std::move(headers), .timeout = 60s}));
  if (response->status() == 101) co_return std::move(response);
  SKIFF_CO_TRY(const std::string body, co_await response->read_all(1U << 20U));
  co_return client::error_from_response(response->status(), body);
}

}  // namespace

struct ChannelClient::State {
  State(Env env, std::unique_ptr<http::WebSocket> s)
      : socket(std::move(s)), write_mutex(env.executor) {}
  std::unique_ptr<http::WebSocket> socket;
  Mutex write_mutex;
  std::array<char, 32 << 10> buffer;
  int channel = -1;  // of the message that is being read; -1 before its first byte
};

ChannelClient::ChannelClient(std::unique_ptr<State> state) : state_(std::move(state)) {}
ChannelClient::~ChannelClient() = default;

Task<Result<std::unique_ptr<ChannelClient>>> ChannelClient::open(Session* s, std::string path,
                                                                 std::string protocol) {
  auto upgrade = [s, path](http::Headers headers) {
    return request_upgrade(s, path, std::move(headers));
  };
  SKIFF_CO_TRY(auto socket,
               co_await http::WebSocket::connect(s->env, std::move(upgrade), std::move(protocol)));
  auto state = std::make_unique<State>(s->env, std::move(socket));
  co_return std::unique_ptr<ChannelClient>(new ChannelClient(std::move(state)));
}

Task<Result<std::optional<ChannelClient::Chunk>>> ChannelClient::next() {
  for (;;) {
    const auto read = co_await state_->socket->read_some(state_->buffer);
    if (!read && read.error().code == Code::canceled) co_return std::optional<Chunk>();
    if (!read) co_return read.error();
    std::string_view bytes(state_->buffer.data(), read->size);
    if (state_->channel < 0 && !bytes.empty()) {
      state_->channel = static_cast<unsigned char>(bytes.front());
      bytes.remove_prefix(1);
    }
    Chunk chunk;
    chunk.channel = state_->channel;
    chunk.bytes = bytes;
    if (read->last) state_->channel = -1;
    if (bytes.empty()) continue;
    co_return std::optional(std::move(chunk));
  }
}

Task<Result<void>> ChannelClient::send(std::string message) {
  const auto lock = co_await state_->write_mutex.lock();
  co_return co_await state_->socket->write({std::move(message)});
}

Task<Result<void>> ChannelClient::write(int channel, std::string bytes) {
  bytes.insert(0, 1, static_cast<char>(channel));
  co_return co_await send(std::move(bytes));
}

Task<Result<void>> ChannelClient::half_close(int channel) {
  std::string message = {static_cast<char>(255), static_cast<char>(channel)};
  co_return co_await send(std::move(message));
}

void ChannelClient::close() { state_->socket->abort(); }

}  // namespace skiff::kubectl

// Channels over WebSocket: the first byte of a message names its channel.
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/channels.hpp"

namespace skiff::http {
namespace {

class MessageChannels final : public Channels {
 public:
  MessageChannels(Env env, std::unique_ptr<WebSocket> socket, Subprotocol subprotocol)
      : socket_(std::move(socket)), subprotocol_(subprotocol), write_mutex_(env.executor) {}

  Task<Result<Event>> next() override {
    for (;;) {
      const auto piece = co_await socket_->read_some(buffer_);
      if (!piece) co_return piece.error();
      const std::string_view bytes(buffer_.data(), piece->size);
      auto event =
          subprotocol_.base64 ? decode_text(bytes, piece->last) : decode_binary(bytes, piece->last);
      // Interactive input needs only a small buffer; grow it for bulk transfers.
      if (piece->size == buffer_.size() && buffer_.size() < kMaxSize) buffer_.resize(kMaxSize);
      if (!event) co_return event.error();
      if (*event) co_return std::move(**event);
    }
  }

  Task<Result<void>> write(std::uint32_t channel, std::string bytes) override {
    const auto lock = co_await write_mutex_.lock();
    Buffers message;
    if (subprotocol_.base64) {
      message.emplace_back(static_cast<char>('0' + channel) + base64_encode(bytes));
    } else {
      message.emplace_back(std::string(1, static_cast<char>(channel)));
      message.emplace_back(std::move(bytes));
    }
    co_return co_await socket_->write(std::move(message), subprotocol_.base64);
  }

  // Only clients can end a channel, and only since v5.
  Task<Result<void>> finish(std::uint32_t /*channel*/) override { co_return Result<void>{}; }

  Task<void> close() override { return socket_->close(kClientCloseTimeout); }

 private:
  static constexpr std::size_t kMaxSize = 32 * 1024;

  Result<std::optional<Event>> decode_binary(std::string_view bytes, bool last) {
    if (!channel_ && !bytes.empty()) {
      channel_ = static_cast<unsigned char>(bytes.front());
      bytes.remove_prefix(1);
    }
    std::optional<Event> event;
    if (!bytes.empty()) {
      event.emplace();
      event->channel = *channel_;
      if (subprotocol_.supports_close && channel_ == kCloseChannel) {
        event->type = Event::Type::ended;
        event->channel = static_cast<unsigned char>(bytes.front());
      } else {
        event->bytes = bytes;
      }
    }
    if (last) channel_.reset();
    return event;
  }

  // Decodes the groups of four digits that are complete, so that no message is held whole.
  Result<std::optional<Event>> decode_text(std::string_view bytes, bool last) {
    if (!channel_ && !bytes.empty()) {
      channel_ = static_cast<unsigned char>(bytes.front() - '0');
      bytes.remove_prefix(1);
    }
    std::string text = std::move(digits_);
    std::ranges::copy_if(bytes, std::back_inserter(text),
                         [](char c) { return c != '\r' && c != '\n'; });
    const std::size_t complete = last ? text.size() : text.size() / 4 * 4;
    digits_ = text.substr(complete);
    SKIFF_TRY(std::string decoded, base64_decode(std::string_view(text).substr(0, complete)));
    std::optional<Event> event;
    if (!decoded.empty()) {
      event.emplace();
      event->channel = *channel_;
      event->bytes = std::move(decoded);
    }
    if (last) channel_.reset();
    return event;
  }

  std::unique_ptr<WebSocket> socket_;
  Subprotocol subprotocol_;
  Mutex write_mutex_;
  std::string buffer_ = std::string(1024, '\0');
  std::optional<std::uint32_t> channel_;  // of the message that is being read
  std::string digits_;                    // of its base64, not yet decoded
};

}  // namespace

std::vector<std::string> offers_of(const Headers& headers, std::string_view name) {
  std::vector<std::string> out;
  for (std::string_view rest : headers.all(name)) {
    while (!rest.empty()) {
      const std::string_view offer = trim(next_token(rest, ','));
      if (!offer.empty()) out.emplace_back(offer);
    }
  }
  return out;
}

Result<Subprotocol> choose_subprotocol(const Request& request, std::span<const Subprotocol> known) {
  const auto offers = offers_of(request.headers, "Sec-WebSocket-Protocol");
  if (offers.empty()) return known.front();
  std::string names;
  for (const std::string& offer : offers) {
    for (const Subprotocol& subprotocol : known) {
      if (subprotocol.protocol == offer) return subprotocol;
    }
    names += (names.empty() ? "" : " ") + offer;
  }
  return Error{Code::forbidden, "requested protocol(s) are not supported: [" + names + "]"};
}

std::unique_ptr<Channels> message_channels(Env env, std::unique_ptr<WebSocket> socket,
                                           Subprotocol subprotocol) {
  return std::make_unique<MessageChannels>(env, std::move(socket), subprotocol);
}

}  // namespace skiff::http

// Channels over SPDY, identified by stream ID.
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/http/spdy_client.hpp"
#include "streaming/spdy_frames.hpp"

namespace skiff::http {
namespace {

using spdy::Encoder;
using spdy::Frame;
using spdy::FrameType;

class SpdyChannels final : public SpdyClient {
 public:
  SpdyChannels(Env env, ByteStream* bytes) : bytes_(bytes), write_mutex_(env.executor) {}

  Task<Result<Event>> next() override {
    for (;;) {
      if (ended_stream_) {  // the frame that brought the last bytes also ended its stream
        Event event{Event::Type::ended, *std::exchange(ended_stream_, std::nullopt), {}, {}};
        co_return event;
      }
      std::string_view rest = std::string_view(input_).substr(parsed_);
      const std::size_t before = rest.size();
      auto frame = decoder_.next(rest);
      parsed_ += before - rest.size();
      if (!frame) co_return frame.error();
      if (!*frame) {
        auto more = co_await bytes_->read();
        if (!more) co_return more.error();
        if (more->empty()) co_return disconnected_error();
        input_.erase(0, parsed_);
        parsed_ = 0;
        input_ = input_.empty() ? std::move(*more) : input_ + *more;
        continue;
      }
      auto event = co_await handle_frame(std::move(**frame));
      if (!event) co_return event.error();
      if (*event) co_return std::move(**event);
    }
  }

  Task<Result<void>> write(std::uint32_t stream, std::string bytes) override {
    const std::size_t size = bytes.size();
    return send(Encoder::data_head(stream, size, false), std::move(bytes));
  }

  Task<Result<void>> finish(std::uint32_t stream) override {
    return send(Encoder::data_head(stream, 0, true), std::string());
  }

  Task<Result<std::uint32_t>> open(Headers headers) override {
    const auto lock = co_await write_mutex_.lock();
    const std::uint32_t stream = std::exchange(next_stream_, next_stream_ + 2);
    SKIFF_CO_CHECK(co_await bytes_->write({encoder_.syn_stream(stream, headers, false)}));
    co_return stream;
  }

  Task<void> close() override {
    // The peer may have disconnected already.
    (void)co_await send(Encoder::go_away(last_stream_), std::string());
    bytes_->finish();
  }

 private:
  static Error disconnected_error() { return {Code::canceled, "the client disconnected"}; }

  Task<Result<void>> send(std::string head, std::string bytes) {
    const auto lock = co_await write_mutex_.lock();
    Buffers out;
    out.emplace_back(std::move(head));
    if (!bytes.empty()) out.emplace_back(std::move(bytes));
    co_return co_await bytes_->write(std::move(out));
  }

  // The headers of replies are compressed in the order in which they are sent.
  Task<Result<void>> accept(std::uint32_t stream) {
    const auto lock = co_await write_mutex_.lock();
    co_return co_await bytes_->write({encoder_.syn_reply(stream, Headers())});
  }

  // Handles a frame and returns the event for next(), if any.
  Task<Result<std::optional<Event>>> handle_frame(Frame frame) {
    std::optional<Event> event;
    if (frame.type == FrameType::go_away) co_return disconnected_error();
    if (frame.type == FrameType::ping) {
      // This side starts no pings, so every ping is the peer's and is echoed.
      SKIFF_CO_CHECK(co_await send(Encoder::ping(frame.stream), std::string()));
      co_return event;
    }
    if (frame.type == FrameType::syn_stream) {
      SKIFF_CO_CHECK(co_await accept(frame.stream));
      last_stream_ = frame.stream;
      event.emplace();
      event->type = Event::Type::opened;
      event->headers = std::move(frame.headers);
    } else if (frame.type == FrameType::syn_reply && frame.stream < next_stream_) {
      event.emplace();
      event->type = Event::Type::opened;
    } else if (frame.type == FrameType::rst_stream) {
      event.emplace();
      event->type = Event::Type::ended;
    } else if (!frame.data.empty()) {
      event.emplace();
      event->bytes = frame.data;
    } else if (frame.last) {
      event.emplace();
      event->type = Event::Type::ended;
    }
    if (event) event->channel = frame.stream;
    if (frame.last && event && event->type != Event::Type::ended) ended_stream_ = frame.stream;
    co_return event;
  }

  ByteStream* bytes_;
  Mutex write_mutex_;
  spdy::Decoder decoder_;
  Encoder encoder_;
  std::string input_;
  std::size_t parsed_ = 0;  // offset into input_
  std::uint32_t last_stream_ = 0;
  std::uint32_t next_stream_ = 1;  // for open()
  std::optional<std::uint32_t> ended_stream_;
};

}  // namespace

std::unique_ptr<Channels> spdy_channels(Env env, ByteStream* bytes) {
  return std::make_unique<SpdyChannels>(env, bytes);
}

std::unique_ptr<SpdyClient> spdy_client(Env env, ByteStream* bytes) {
  return std::make_unique<SpdyChannels>(env, bytes);
}

}  // namespace skiff::http

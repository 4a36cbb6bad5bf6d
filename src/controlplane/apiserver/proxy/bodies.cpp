#include "proxy/bodies.hpp"

#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

// Larger responses are streamed, and their links are not rewritten.
constexpr std::size_t kMaxBufferedBytes = 4 * 1024 * 1024;

// A backend can stall before the end of its response, which no connection's budget counts yet. So
// those beyond a small size share 1/32 of the memory limit.
class BufferedBytes {
 public:
  explicit BufferedBytes(std::string ns) : ns_(std::move(ns)) {}
  BufferedBytes(const BufferedBytes&) = delete;
  BufferedBytes& operator=(const BufferedBytes&) = delete;
  ~BufferedBytes() {
    if (counted_ == 0) return;
    const ThreadLock lock(mutex_);
    const auto own = held_.find(ns_);
    if ((own->second -= counted_) == 0) held_.erase(own);
  }

  // Returns whether a response that has buffered `bytes` so far may buffer more.
  bool grow_to(std::size_t bytes) {
    constexpr std::size_t kSmallBytes = 32 * 1024;
    if (bytes < kSmallBytes) return true;
    if (bytes >= kMaxBufferedBytes) return false;
    const ThreadLock lock(mutex_);
    std::uint64_t& own = held_[ns_];
    own += bytes - std::exchange(counted_, bytes);
    const std::size_t capacity = std::max(kMaxBufferedBytes, memory_share(Use::proxied_responses));
    return is_within_fair_share(held_, ns_, capacity);
  }

 private:
  static inline ThreadMutex mutex_;
  static inline Holdings held_ SKIFF_GUARDED_BY(mutex_);
  const std::string ns_;
  std::size_t counted_ = 0;
};

Error unreachable(const Error& reason) {
  return {Code::unavailable, "error trying to reach service: " + reason.message};
}

// Returns early only on a client disconnect or malformed body, and sets `result`. Otherwise the
// response ends the request, possibly before the whole body is read.
Task<void> send_body(http::BodyReader* from, http::RequestStream* to, Signal* never,
                     Result<void>* result) {
  Result<void> sent;
  while (sent) {
    auto part = co_await from->read_body();
    if (!part) {
      *result = part.error();
      co_return;
    }
    if (part->empty()) {
      sent = co_await to->finish();
      break;
    }
    sent = co_await to->write(std::move(*part));
  }
  co_await never->wait();
}

Task<void> relay_upload_response(http::RequestStream* upload, MakeResponseHeader make_header,
                                 ProxyLocation location, http::Exchange* exchange,
                                 Result<void>* done) {
  const Result<void> responded = co_await upload->responded();
  if (!responded) {
    *done = unreachable(responded.error());
    co_return;
  }
  http::Response head = make_header(*upload);
  *done = co_await send_response(upload, std::move(head), std::move(location), exchange);
}

}  // namespace

Task<Result<void>> forward_upload(Executor executor, http::Client* client,
                                  http::ClientRequest request, MakeResponseHeader make_header,
                                  ProxyLocation location, http::Exchange* exchange) {
  const auto length = parse_integer<std::uint64_t>(request.headers.get("Content-Length"));
  auto upload = co_await http::begin_request(client, std::move(request), length);
  if (!upload) co_return unreachable(upload.error());
  auto* body = dynamic_cast<http::BodyReader*>(exchange);
  Result<void> done;
  Signal never(executor);
  co_await race(relay_upload_response(upload->get(), make_header, location, exchange, &done),
                send_body(body, upload->get(), &never, &done));
  if (!done && exchange->responded()) exchange->abort();
  co_return done;
}

Task<Result<void>> send_response(http::ResponseStream* response, http::Response head,
                                 ProxyLocation location, http::Exchange* exchange) {
  const bool is_html = !location.prefix.empty() &&
                       head.headers.get("Content-Type").starts_with("text/html") &&
                       !head.headers.has("Content-Encoding");
  const auto length = parse_integer<std::uint64_t>(response->headers().get("Content-Length"));
  const bool buffers = is_html || (length && *length <= kMaxBufferedBytes);
  std::string buffered;
  bool complete = false;
  for (BufferedBytes held(location.ns); !complete;) {
    SKIFF_CO_TRY(const auto part, co_await response->read());
    complete = part.empty();
    buffered += part;
    if (!buffers || !held.grow_to(buffered.size())) break;
  }
  if (complete && is_html) buffered = rewrite_html(buffered, location);
  head.body.emplace_back(std::move(buffered));
  if (complete) {
    exchange->respond(std::move(head));
    co_return Result<void>();
  }
  SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
  co_return co_await http::send_rest(response, exchange);
}

}  // namespace skiff::apiserver

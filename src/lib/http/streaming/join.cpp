// Relays data between two byte streams.
#include "skiff/lib/http/byte_stream.hpp"

namespace skiff::http {
namespace {

// Once one direction has ended, how long the other may go without passing data on.
constexpr Duration kHalfCloseTimeout = 30s, kBrokenStreamTimeout = 5s;

struct RelayProgress {
  bool one_ended = false;
  TimePoint last{};
};

Task<void> copy_until_eof(ByteStream* from, ByteStream* to, RelayProgress* progress, Clock* clock) {
  Duration timeout = kHalfCloseTimeout;
  for (bool open = true; open; progress->last = clock->now()) {
    auto bytes = co_await from->read();
    if (!bytes) timeout = kBrokenStreamTimeout;
    open = bytes && !bytes->empty();
    if (open) open = (co_await to->write({std::move(*bytes)})).has_value();
  }
  to->finish();
  if (std::exchange(progress->one_ended, true)) co_return;
  while (clock->now() < progress->last + timeout) {
    co_await clock->sleep_until(progress->last + timeout);
  }
}

}  // namespace

Task<void> join(Clock* clock, ByteStream* one, ByteStream* other) {
  RelayProgress progress;
  auto forward = copy_until_eof(one, other, &progress, clock);
  auto backward = copy_until_eof(other, one, &progress, clock);
  co_await race(std::move(forward), std::move(backward));
}

}  // namespace skiff::http

// Relays data between two byte streams.
#include "skiff/lib/http/byte_stream.hpp"

namespace skiff::http {
namespace {

// How long one direction stays open after the other has closed.
constexpr Duration kHalfCloseTimeout = 5s;

Task<void> copy_until_eof(ByteStream* from, ByteStream* to, bool* one_ended, Clock* clock) {
  for (;;) {
    auto bytes = co_await from->read();
    if (!bytes || bytes->empty()) break;
    if (!co_await to->write({std::move(*bytes)})) break;
  }
  to->finish();
  if (std::exchange(*one_ended, true)) co_return;
  co_await clock->sleep_for(kHalfCloseTimeout);
}

}  // namespace

Task<void> join(Clock* clock, ByteStream* one, ByteStream* other) {
  bool one_ended = false;
  auto forward = copy_until_eof(one, other, &one_ended, clock);
  auto backward = copy_until_eof(other, one, &one_ended, clock);
  co_await race(std::move(forward), std::move(backward));
}

}  // namespace skiff::http

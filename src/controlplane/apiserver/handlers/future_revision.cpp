#include "handlers/future_revision.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {

bool is_future(const store::Store& store, std::string_view resource_version) {
  return parse_integer<store::Revision>(resource_version).value_or(0) > store.revision();
}

// It polls, because a watch of all keys would make each commit pay for each waiting request.
Task<void> wait_for_revision(Clock* clock, const store::Store* store,
                             std::string resource_version) {
  constexpr Duration kMaxWait = 3s, kPollPeriod = 50ms;
  const TimePoint end = clock->now() + kMaxWait;
  while (is_future(*store, resource_version) && clock->now() < end)
    co_await clock->sleep_for(kPollPeriod);
}

}  // namespace skiff::apiserver

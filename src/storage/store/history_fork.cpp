#include "skiff/storage/store/history_fork.hpp"

#include <fmt/format.h>

namespace skiff::store {

// Only the clock is common to branches that know nothing of each other. A store issues far fewer
// than one revision per microsecond, so no branch overtakes it.
Revision revision_after_fork(Revision known, WallTime now) {
  constexpr Revision kYear2020 = 1'577'836'800'000'000;
  constexpr Revision kMaxLostRevisions = 1'000'000'000;
  const Revision clock =
      std::chrono::duration_cast<std::chrono::microseconds>(now.time_since_epoch()).count();
  if (clock > known && clock > kYear2020) return clock;
  // This clock is wrong, or that of an earlier fork was. It still tells repeated forks apart.
  return known + kMaxLostRevisions + std::max<Revision>(clock, 0) % (1000 * kMaxLostRevisions);
}

Record make_fork_record(Revision known, WallTime now) {
  auto item = std::make_shared<Item>();
  item->created = item->modified = revision_after_fork(known, now);
  item->key = fmt::format("{}{:019}", kForkRecords, item->modified);  // sorts by revision
  item->value = "{}";
  Record record;
  record.item = std::move(item);
  record.time = now;
  return record;
}

}  // namespace skiff::store

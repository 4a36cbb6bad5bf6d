#include "core/event_expiry.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

constexpr Duration kBatchDelay = 30s;  // batches deletions
constexpr std::size_t kMaxPerCommit = 1000;
constexpr std::size_t kMaxBytesPerCommit = 4U << 20U;  // a deletion has a copy of its Event
constexpr Duration kDropInterval = 5s;  // lets the memory of the last ones be released

store::Op erase_event(const store::Item& item) {
  static const store::Author author = std::make_shared<const std::string>("system:apiserver");
  Encoded last = without_revision(item.value);
  store::Op op;
  op.type = store::Op::Type::erase;
  op.key = item.key;
  op.value = std::move(last.json);
  op.revision_slot = last.slot;
  op.expect = item.modified;
  op.attributes = item.attributes;
  op.is_volatile = true;
  op.author = author;
  return op;
}

std::size_t size_of_event(const store::Item& item) { return sizeof item + item.value.size(); }

// `ns` empty: in all namespaces.
Task<void> visit_events(const store::Store* store, std::string ns,
                        std::function<void(const store::Item&)> visit) {
  constexpr std::size_t kPage = 64;
  store::Range range = store::Range::prefix("/core/events/" + (ns.empty() ? ns : ns + "/"));
  for (;; co_await yield()) {
    const Result<store::Page> page = store->range(range, kPage);
    if (!page) break;
    for (const store::ItemPtr& item : page->items) visit(*item);
    if (!page->more) break;
    range.begin = page->items.back()->key + '\0';
  }
}

Task<void> drop_oldest(store::Store* store, std::string ns, std::uint64_t bytes) {
  std::vector<std::pair<store::Revision, std::string>> keys;
  const auto collect = [&](const store::Item& item) { keys.emplace_back(item.modified, item.key); };
  co_await visit_events(store, ns, collect);
  std::ranges::sort(keys);
  auto next = keys.begin();
  for (std::uint64_t dropped = 0; dropped < bytes && next != keys.end();) {
    std::vector<store::Op> ops;
    const std::uint64_t until = std::min<std::uint64_t>(dropped + kMaxBytesPerCommit, bytes);
    for (; dropped < until && ops.size() < kMaxPerCommit && next != keys.end(); ++next) {
      const auto item = store->get(next->second);
      if (!item) continue;
      dropped += size_of_event(**item);
      ops.push_back(erase_event(**item));
    }
    if (!ops.empty()) co_await store->commit(std::move(ops));
    co_await yield();
  }
}

}  // namespace

void EventExpiry::report_low_memory() {
  if (env_.clock->now() >= next_drop_ && !std::exchange(low_memory_, true)) changed_.notify_all();
}

// A check reads all Events, so it is made once for each quarter of their part.
bool EventExpiry::is_check_due() const {
  return low_memory_ || unchecked_bytes_ >= memory_share(Use::events) / 4;
}

Task<void> EventExpiry::wait_check_due() {
  while (!is_check_due()) co_await changed_.wait();
}

Task<void> EventExpiry::check_size(store::Store* store, const Explain* explain) {
  unchecked_bytes_ = 0;
  Holdings held;
  std::uint64_t total = 0, largest = 0;
  const auto count = [&](const store::Item& item) {
    total += size_of_event(item);
    largest =
        std::max(largest, held[std::string(keys::namespace_of(item.key))] += size_of_event(item));
  };
  co_await visit_events(store, "", count);
  const bool is_short = std::exchange(low_memory_, false);
  if (is_short) next_drop_ = env_.clock->now() + kDropInterval;
  const std::uint64_t excess = total - std::min<std::uint64_t>(total, memory_share(Use::events));
  if (excess > 0 || (is_short && largest > memory_share(Use::small_namespace))) {
    for (const auto& [ns, bytes] : fair_losses(held, std::max(excess, largest / 2))) {
      log::warn("registry", "deleting the oldest Events of a namespace that has the most",
                {{"namespace", ns}, {"bytes", bytes}});
      co_await drop_oldest(store, ns, bytes);
      held[ns] -= bytes;
      co_await (*explain)(ns);
    }
  }
  account_.replace(std::move(held));
}

void EventExpiry::schedule(const store::Item& item, Duration lifetime) {
  entries_.push({env_.clock->now() + lifetime, item.key, item.modified});
  unchecked_bytes_ += size_of_event(item);
  if (entries_.size() == 1 || is_check_due()) changed_.notify_all();
}

std::vector<store::Op> EventExpiry::take_expired(store::Store& store) {
  std::vector<store::Op> ops;
  const TimePoint now = env_.clock->now();
  while (!entries_.empty() && entries_.top().deadline <= now && ops.size() < kMaxPerCommit) {
    const Entry entry = entries_.top();
    entries_.pop();
    const auto item = store.get(entry.key);
    if (!item || (*item)->modified != entry.modified) continue;  // deleted or updated
    ops.push_back(erase_event(**item));
  }
  return ops;
}

Task<void> EventExpiry::run(store::Store* store, Explain explain) {
  while (true) {
    if (is_check_due()) co_await check_size(store, &explain);
    if (entries_.empty()) {
      co_await changed_.wait();
      continue;
    }
    const TimePoint deadline = entries_.top().deadline;
    if (deadline > env_.clock->now()) {
      co_await race(env_.clock->sleep_until(deadline + kBatchDelay), wait_check_due());
      continue;
    }
    std::vector<store::Op> ops = take_expired(*store);
    if (!ops.empty()) co_await store->commit(std::move(ops));
  }
}

}  // namespace skiff::registry

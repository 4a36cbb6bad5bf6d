#include "core/event_expiry.hpp"

#include "storage/encode.hpp"

namespace skiff::registry {
namespace {

constexpr Duration kBatchDelay = 30s;  // batches deletions
constexpr std::size_t kMaxPerCommit = 1000;

}  // namespace

void EventExpiry::schedule(const store::Item& item, Duration lifetime) {
  entries_.push({env_.clock->now() + lifetime, item.key, item.modified});
  if (entries_.size() == 1) changed_.notify_all();
}

std::vector<store::Op> EventExpiry::take_expired(store::Store& store) {
  static const store::Author author = std::make_shared<const std::string>("system:apiserver");
  std::vector<store::Op> ops;
  const TimePoint now = env_.clock->now();
  while (!entries_.empty() && entries_.top().deadline <= now && ops.size() < kMaxPerCommit) {
    const Entry entry = entries_.top();
    entries_.pop();
    const auto item = store.get(entry.key);
    if (!item || (*item)->modified != entry.modified) continue;  // deleted or updated
    Encoded last = without_revision((*item)->value);
    store::Op op;
    op.type = store::Op::Type::erase;
    op.key = entry.key;
    op.value = std::move(last.json);
    op.revision_slot = last.slot;
    op.expect = entry.modified;
    op.attributes = (*item)->attributes;
    op.is_volatile = true;
    op.author = author;
    ops.push_back(std::move(op));
  }
  return ops;
}

Task<void> EventExpiry::run(store::Store* store) {
  while (true) {
    if (entries_.empty()) {
      co_await changed_.wait();
      continue;
    }
    const TimePoint deadline = entries_.top().deadline;
    if (deadline > env_.clock->now()) {
      co_await env_.clock->sleep_until(deadline + kBatchDelay);
      continue;
    }
    std::vector<store::Op> ops = take_expired(*store);
    if (!ops.empty()) co_await store->commit(std::move(ops));
  }
}

}  // namespace skiff::registry

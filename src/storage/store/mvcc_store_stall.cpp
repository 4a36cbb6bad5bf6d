// Store operation while the disk does not complete an append. Revisions are published in order, so
// a volatile write cannot simply pass a pending one. The store withdraws all pending writes
// instead, and their callers commit them again, with new revisions: volatile ones at once, the
// others once the disk responds.
#include <algorithm>

#include "mvcc_store.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::store {
namespace {

// Well below the 5 seconds that client-go's leader election allows for a request.
constexpr Duration kMinWithdrawalDelay = 2s;
constexpr Duration kWithdrawalPoll = 250ms;
constexpr Duration kStalledAfter = 5s;

bool are_volatile(const std::vector<Op>& ops) {
  return std::ranges::all_of(
      ops, [](const Op& op) { return op.is_volatile && op.puts.empty() && op.increments.empty(); });
}

}  // namespace

std::optional<Error> MvccStore::append_error() const {
  check_owner(env_.executor);
  if (stallable_log_ == nullptr || !in_flight_) return append_error_;
  const Duration waited = env_.clock->now() - in_flight_->appended_at;
  if (waited < kStalledAfter) return append_error_;
  return unavailable(fmt::format("the disk has not completed a write for {} s", waited / 1s));
}

Task<void> MvccStore::wait_for_outcome(std::shared_ptr<Batch> batch, const std::vector<Op>* ops) {
  if (stallable_log_ == nullptr || !are_volatile(*ops)) return wait_until_done(std::move(batch));
  return wait_and_watch(std::move(batch));
}

// Ending a race throws, which costs as much as a write. So only one waiter of a batch watches the
// disk, and another takes over if it is cancelled.
Task<void> MvccStore::wait_and_watch(std::shared_ptr<Batch> batch) {
  while (!batch->done && batch->watched) co_await batch->finished.wait();
  if (batch->done) co_return;
  batch->watched = true;
  const ScopeExit hand_over([&] {
    batch->watched = false;
    batch->finished.notify_all();
  });
  co_await race(wait_until_done(batch), withdraw_when_stalled());
}

Task<void> MvccStore::wait_until_done(std::shared_ptr<Batch> batch) {
  while (!batch->done) co_await batch->finished.wait();
}

Task<void> MvccStore::withdraw_when_stalled() {
  const auto delay = [this] { return std::max(kMinWithdrawalDelay, 2 * last_append_time_); };
  const auto is_overdue = [&] {
    return in_flight_ && !in_flight_->done && !closed_ &&
           env_.clock->now() - in_flight_->appended_at >= delay();
  };
  while (!is_overdue() || !stallable_log_->can_buffer(last_assigned_ + 1) ||
         !stallable_log_->withdraw_append())
    co_await env_.clock->sleep_for(kWithdrawalPoll);
  log::warn("store", "the disk does not complete a write; only Leases and Events are written");
  // The delay doubles until an append succeeds, so a disk that is only slow still gets its turn.
  last_append_time_ = delay();
  pending_.clear();
  for (const auto& batch : {in_flight_, std::exchange(next_batch_, nullptr)}) {
    if (!batch) continue;
    batch->withdrawn = true;
    finish(*batch, std::nullopt);
  }
}

// Gives the Ops back what add_record() has moved out of them.
void MvccStore::restore(std::vector<Op>& ops, const std::vector<Result<ItemPtr>>& results) {
  for (std::size_t i = 0; i < ops.size(); ++i) {
    Op& op = ops[i];
    if (!results[i] || op.type == Op::Type::erase) continue;
    const Item& item = **results[i];
    op.key = item.key;
    op.value = item.value;
    op.attributes = item.attributes;
    if (op.revision_slot != kNoSlot)
      op.value.erase(op.revision_slot, fmt::formatted_size("{}", item.modified));
  }
}

bool MvccStore::can_pass_stall(const std::vector<Op>& ops) const {
  return in_flight_ && in_flight_->withdrawn && are_volatile(ops) &&
         stallable_log_->can_buffer(last_assigned_ + static_cast<Revision>(ops.size()));
}

std::vector<Result<ItemPtr>> MvccStore::pass_stall(std::vector<Op> ops) {
  Batch batch(env_.executor);
  std::vector<Result<ItemPtr>> results;
  results.reserve(ops.size());
  for (Op& op : ops) results.push_back(accept(std::move(op), batch));
  if (batch.records->empty()) return results;
  // The log holds them all until the disk responds.
  passed_bytes_ += batch.bytes;
  stallable_log_->buffer(batch.records);
  publish(*batch.records);
  trim_when_due();
  return results;
}

}  // namespace skiff::store

// Store operation on a shared log: forwards writes, and applies the records or snapshots that the
// log delivers.
#include <algorithm>

#include "mvcc_store.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::store {

void MvccStore::deliver(Records records) {
  check_owner(env_.executor);
  // Defer the records while older ones may still arrive, from replay() or from a pending append. A
  // delivery of that append's own records is not deferred.
  const bool after_append =
      in_flight_ && records->front().item->modified > in_flight_->records->back().item->modified;
  if (!opened_ || after_append || !deferred_.empty()) {
    deferred_.push_back(std::move(records));
    return;
  }
  publish(*records);
  trim_when_due();
}

void MvccStore::publish_deferred() {
  if (!opened_) return;
  while (!deferred_.empty()) {
    const Records records = std::move(deferred_.front());
    deferred_.pop_front();
    publish(*records);
  }
  accept_signal_.notify_all();
}

// In-flight writes were checked against a state that another leader now continues from.
void MvccStore::abandon_pending() {
  pending_.clear();
  if (const auto batch = std::exchange(next_batch_, nullptr)) {
    finish(*batch, Error{Code::unavailable,
                         "this server is no longer the leader: nothing was written, try again"});
  }
  if (in_flight_ && !in_flight_->done) {
    finish(*in_flight_, Error{Code::unavailable,
                              "this server is no longer the leader: whether this was written is "
                              "not known yet"});
  }
}

void MvccStore::on_leader_changed() {
  if (log_->leader_role() != LeaderRole::leader) abandon_pending();
  accept_signal_.notify_all();
  leader_signal_.notify_all();
  // Wake revision waiters, which cannot make progress without a connection.
  for (const auto& [revision, signal] : revision_waiters_) signal->notify_all();
}

Task<void> MvccStore::leader_changed() {
  check_owner(env_.executor);
  co_await leader_signal_.wait();
}

Result<void> MvccStore::replace(Recovered at, const StateSource& state) {
  check_owner(env_.executor);
  ++generation_;
  abandon_pending();
  if (at.revision < revision_) {
    log::warn("store", "replacing the store's state with an older revision",
              {{"revision", fmt::to_string(at.revision)},
               {"previous_revision", fmt::to_string(revision_)}});
  }
  dispatcher_->end_all(
      Error{Code::expired,
            "this server's state was replaced by another server's: list again and watch "
            "from there"});
  pager_.clear();
  history_ = History();
  index_ = Index();
  live_bytes_ = 0;
  namespace_bytes_.clear();
  revision_times_.clear();
  SKIFF_CHECK(state([this](Record record) {
    const ItemPtr item = record.item;
    load_record(std::move(record));
    if (memory_pressure() >= Pressure::high)
      pager_.loaded(*item);  // only then, because it blocks the loop
  }));
  revision_ = std::max<Revision>(at.revision, 1);
  last_assigned_ = std::max(last_assigned_, revision_);
  resumable_ = at.resumable;
  window_ = revision_;
  backfill_from_ = window_;
  record_time();
  dispatcher_->end_batch(revision_);
  wake_readers();
  update_metrics();
  return {};
}

Task<std::vector<Result<Revision>>> MvccStore::commit_forwarded(std::vector<Op> ops) {
  check_owner(env_.executor);
  const auto results = co_await commit_locally(std::move(ops));
  std::vector<Result<Revision>> out;
  out.reserve(results.size());
  for (const auto& result : results) {
    out.push_back(result ? Result<Revision>((*result)->modified)
                         : Result<Revision>(result.error()));
  }
  co_return out;
}

Task<std::vector<Result<ItemPtr>>> MvccStore::forward(std::vector<Op> ops) {
  std::vector<Result<ItemPtr>> out;
  const std::size_t count = ops.size();
  if (has_too_many_waiting_bytes()) {
    const Error busy{Code::too_many_requests,
                     "the leader cannot keep up with the writes; try again later"};
    out.assign(count, busy);
    co_return out;
  }
  std::vector<std::string> keys;
  std::size_t bytes = 0;
  for (const Op& op : ops) {
    keys.push_back(op.key);
    bytes += op.key.size() + op.value.size();
  }
  waiting_bytes_ += bytes;
  const ScopeExit release_bytes([this, bytes] { waiting_bytes_ -= bytes; });
  const auto results = co_await log_->forward(std::move(ops));
  SKIFF_ASSERT(results.size() == count,
               "the number of results differs from the number of forwarded operations");
  Revision needed = 0;
  bool rejected = false;
  for (const auto& result : results) {
    if (result) needed = std::max(needed, *result);
    if (!result && is_rejection(result.error())) rejected = true;
  }
  std::optional<Error>
      lag_error;  // set if this server lags behind the state that caused a rejection
  if (rejected) {
    const auto newest = co_await log_->barrier();
    if (newest) needed = std::max(needed, *newest);
    if (!newest) lag_error = newest.error();
  }
  const auto visible = co_await wait_visible(needed);
  if (!visible) lag_error = visible.error();
  for (std::size_t i = 0; i < count; ++i) {
    const auto& result = results[i];
    if (result && visible) {
      out.push_back(co_await find_version(std::move(keys[i]), *result));
    } else if (result || (lag_error && is_rejection(result.error()))) {
      out.push_back(annotate(*lag_error,
                             result ? "written, but not yet replicated to this server"
                                    : "rejected at a revision not yet replicated to this server"));
    } else {
      out.push_back(result.error());
    }
  }
  co_return out;
}

// The version made at `revision`, which is published.
Task<Result<ItemPtr>> MvccStore::find_version(std::string key, Revision revision) {
  const std::size_t i = history_.find(key, revision);
  const Slot* slot = index_.find(key);
  if (slot != nullptr) pager_.use(*slot->item);
  if (i < history_.size()) co_return history_[i].item;
  if (slot != nullptr && slot->item->modified == revision) co_return slot->item;
  // The version is not in the window: it arrived in a snapshot or was already trimmed.
  const auto records = co_await log_->history(Range::key(key), revision - 1, revision, 1);
  if (records && !records->empty()) co_return records->front().item;
  co_return unavailable(fmt::format(
      "written at revision {}, which this server has already compacted; read the object again",
      revision));
}

Task<Result<Revision>> MvccStore::barrier() {
  check_owner(env_.executor);
  const auto barrier_revision = co_await log_->barrier();
  if (!barrier_revision) co_return barrier_revision.error();
  SKIFF_CO_CHECK(co_await wait_visible(*barrier_revision));
  co_return revision_;
}

Task<Result<void>> MvccStore::wait_visible(Revision revision) {
  while (revision_ < revision) {
    if (closed_) co_return Error{Code::unavailable, "the store is closed"};
    if (log_->leader_role() == LeaderRole::none) {
      co_return Error{Code::unavailable, "the connection to the other servers was lost"};
    }
    std::shared_ptr<Signal>& signal = revision_waiters_[revision];
    if (!signal) signal = std::make_shared<Signal>(env_.executor);
    const std::shared_ptr<Signal> waiter = signal;
    co_await waiter->wait();
  }
  co_return Result<void>();
}

void MvccStore::wake_readers() {
  const auto end = closed_ ? revision_waiters_.end() : revision_waiters_.upper_bound(revision_);
  for (auto it = revision_waiters_.begin(); it != end; it = revision_waiters_.erase(it))
    it->second->notify_all();
}

}  // namespace skiff::store

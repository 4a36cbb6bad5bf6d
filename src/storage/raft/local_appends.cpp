#include "local_appends.hpp"

namespace skiff::raft {

void LocalAppends::submit(store::Revision revision) {
  SKIFF_ASSERT(revision > submitted_, "revisions in the Raft log must increase");
  submitted_ = revision;
}

LocalAppends::Ticket LocalAppends::add(Span span, std::size_t bytes) {
  SKIFF_ASSERT(span.first != 0 && span.first <= span.last, "an append without entries");
  SKIFF_ASSERT(appends_.empty() || appends_.rbegin()->first < span.first,
               "two appends share an entry");
  Append append;
  append.first = span.first;
  append.bytes = bytes;
  append.waiter = std::make_shared<Waiter>(executor_);
  WaiterPtr waiter = append.waiter;
  bytes_ += bytes;
  appends_.emplace(span.last, std::move(append));
  return Ticket(*this, std::move(waiter), span.last);
}

LocalAppends::Appends::iterator LocalAppends::erase(Appends::iterator it) {
  SKIFF_ASSERT(bytes_ >= it->second.bytes, "more was applied than appended");
  bytes_ -= it->second.bytes;
  return appends_.erase(it);
}

std::optional<LocalAppends::Span> LocalAppends::waiting_for(Index index) const {
  const auto it = appends_.lower_bound(index);
  if (it == appends_.end() || it->second.first > index || it->second.abandoned) return {};
  return Span{it->second.first, it->first};
}

void LocalAppends::succeed(Span span) {
  const auto it = appends_.find(span.last);
  SKIFF_ASSERT(it != appends_.end() && !it->second.abandoned, "the append has no waiter");
  ++succeeding_;
  it->second.waiter->finish({});
  erase(it);
}

void LocalAppends::erase_abandoned(Index last) {
  const auto it = appends_.find(last);
  if (it == appends_.end()) return;
  SKIFF_ASSERT(it->second.abandoned, "an append was applied without notifying its waiter");
  erase(it);
}

void LocalAppends::fail(Index from, const Error& reason) {
  for (auto it = appends_.lower_bound(from); it != appends_.end(); it = erase(it)) {
    if (!it->second.abandoned) ++failing_;
    it->second.waiter->finish(reason);
  }
}

void LocalAppends::waiter_resumed(const Waiter& waiter, Index last) {
  if (!waiter.done) {
    const auto it = appends_.find(last);
    SKIFF_ASSERT(it != appends_.end(), "an append was removed without a result");
    it->second.abandoned = true;
    changed_();
    return;
  }
  std::size_t& count = waiter.outcome ? succeeding_ : failing_;
  SKIFF_ASSERT(count > 0, "an append was completed twice");
  if (--count == 0) {
    resumed_signal_.notify_all();
    changed_();
  }
}

Task<void> LocalAppends::wait_for_waiters() {
  while (succeeding_ > 0 || failing_ > 0) co_await resumed_signal_.wait();
}

}  // namespace skiff::raft

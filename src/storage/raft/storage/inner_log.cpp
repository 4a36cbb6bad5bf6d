#include "storage/inner_log.hpp"

#include <unordered_map>

#include "skiff/lib/base/log.hpp"

namespace skiff::raft {

using store::Record;

namespace {

constexpr Duration kLogRetryDelay = std::chrono::seconds(1);
constexpr std::size_t kMaxBufferedBatches = 8;  // in multiples of the batch size

std::size_t cost(const Record& record) {
  return record.item->value.size() + record.item->key.size() + 128;
}

}  // namespace

// --- Write buffer.

void InnerBuffer::add(const Record& record) {
  SKIFF_ASSERT(empty() || records_.back().item->modified < record.item->modified,
               "the inner log would get records out of order");
  bytes_ += cost(record);
  records_.push_back(record);
}

InnerBuffer::Taken InnerBuffer::take() {
  Taken out{std::move(records_), bytes_};
  clear();
  return out;
}

void InnerBuffer::requeue(Taken taken) {
  SKIFF_ASSERT(empty() || taken.records.empty() ||
                   taken.records.back().item->modified < records_.front().item->modified,
               "requeued records must precede newer ones");
  records_.insert(records_.begin(), taken.records.begin(), taken.records.end());
  bytes_ += taken.bytes;
}

void InnerBuffer::clear() {
  records_.clear();
  bytes_ = 0;
}

void InnerBuffer::drop_through(store::Revision revision) {
  const Taken taken = take();
  for (const Record& record : taken.records) {
    if (record.item->modified > revision) add(record);
  }
}

std::vector<Record> without_superseded(std::vector<Record> all) {
  // Iterates backwards. A retained version inherits `previous` from the version that is dropped.
  std::unordered_map<std::string_view, std::size_t> later;
  std::vector<bool> dropped(all.size(), false);
  for (std::size_t i = all.size(); i-- > 0;) {
    Record& record = all[i];
    if (!record.is_volatile) continue;
    const auto it = later.find(record.item->key);
    if (it != later.end() && !record.erase && all[it->second].previous == record.item->modified) {
      all[it->second].previous = record.previous;
      dropped[i] = true;
      continue;
    }
    later.insert_or_assign(record.item->key, i);
  }
  std::vector<Record> out;
  out.reserve(all.size());
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (dropped[i]) continue;
    // Raft entries make volatile records durable. Storing them as normal records keeps the inner
    // log's latest revision accurate.
    all[i].is_volatile = false;
    out.push_back(std::move(all[i]));
  }
  return out;
}

// --- The log.

InnerLog::InnerLog(Env env, std::unique_ptr<store::Log> log, Options options,
                   ThrottledLog& throttled_log, std::function<void()> on_written)
    : env_(env),
      log_(std::move(log)),
      options_(options),
      throttled_log_(throttled_log),
      on_written_(std::move(on_written)),
      buffering_since_(env.clock->now()),
      released_(env.executor),
      mutex_(env.executor),
      tasks_(env.executor) {}

void InnerLog::Release::operator()(store::Log*) const noexcept {
  if (--owner->handles_ == 0) owner->released_.notify_all();
}

InnerLog::Handle InnerLog::use() {
  ++handles_;
  return Handle(log_.get(), Release{this});
}

void InnerLog::add(std::span<const Record> records) {
  if (buffer_.empty()) buffering_since_ = env_.clock->now();
  for (const Record& record : records) buffer_.add(record);
}

bool InnerLog::due() const {
  if (buffer_.empty()) return false;
  if (!failure_.empty()) return true;  // only a successful write shows that the failure has ended
  return buffer_.bytes() > options_.bytes || env_.clock->now() - buffering_since_ >= options_.age;
}

bool InnerLog::full() const { return buffer_.bytes() > kMaxBufferedBatches * options_.bytes; }

Task<Result<void>> InnerLog::flush() {
  if (buffer_.empty() && !mutex_.locked()) co_return Result<void>();
  const auto waiter = std::make_shared<Waiter>(env_.executor);
  tasks_.spawn("raft inner log", write(waiter));
  co_return co_await wait_for(waiter);
}

Task<void> InnerLog::write(WaiterPtr waiter) {
  const auto lock = co_await mutex_.lock();
  if (buffer_.empty()) {
    waiter->finish({});
    co_return;
  }
  InnerBuffer::Taken taken = buffer_.take();
  auto records = std::make_shared<const std::vector<Record>>(without_superseded(taken.records));
  buffering_since_ = env_.clock->now();
  const auto outcome = co_await log_->append(std::move(records));
  if (outcome) {
    failure_.clear();
  } else {
    buffer_.requeue(std::move(taken));
    if (failure_.empty()) {
      log::warn("raft", "failed to write to the database; retaining Raft entries until it recovers",
                {{"error", outcome.error()}});
    }
    failure_ = outcome.error().message;
  }
  on_written_();
  waiter->finish(outcome);
}

// The log is not closed, because that would write to it.
Task<void> InnerLog::reopen(const std::function<Result<std::unique_ptr<store::Log>>()>* open) {
  Mutex::Lock lock;
  while (!lock || handles_ > 0) {
    lock.reset();  // a holder may be waiting for flush()
    while (handles_ > 0) co_await released_.wait();
    lock = co_await mutex_.lock();
  }
  buffer_.clear();
  log_ = store::make_memory_log();
  for (;;) {
    auto opened = (*open)();
    if (opened) {
      log_ = std::move(*opened);
      co_return;
    }
    failure_ = "failed to create a new database: " + opened.error().message;
    throttled_log_("repair", "failed to create a new database", opened.error());
    co_await env_.clock->sleep_for(kLogRetryDelay);
  }
}

Task<void> InnerLog::replace(store::Recovered at, store::StateSource state) {
  const auto lock = co_await mutex_.lock();
  for (;;) {
    auto outcome = co_await store::replace_state(log_.get(), at, state);
    if (outcome) outcome = co_await log_->sync();
    if (outcome) break;
    failure_ = "failed to install snapshot: " + outcome.error().message;
    throttled_log_("snapshot", "failed to install snapshot", outcome.error());
    co_await env_.clock->sleep_for(kLogRetryDelay);
  }
  failure_.clear();
  buffer_.clear();
}

Task<Result<store::Repair>> InnerLog::repair(store::Store* store) {
  Mutex::Lock lock = mutex_.try_lock();
  if (!lock) co_return unavailable("the database is being written");
  const auto waiter = std::make_shared<Waiter>(env_.executor);
  tasks_.spawn("raft inner repair", rewrite(std::move(lock), store, waiter));
  SKIFF_CO_CHECK(co_await wait_for(waiter));
  co_return last_repair_;
}

Task<void> InnerLog::rewrite(Mutex::Lock lock, store::Store* store, WaiterPtr waiter) {
  const Result<store::Repair> done = co_await repairable()->repair(store);
  if (done) {
    last_repair_ = *done;
    buffer_.drop_through(done->revision);
    failure_.clear();
  }
  lock.reset();
  on_written_();
  waiter->finish(done ? Result<void>() : done.error());
}

Task<Result<void>> InnerLog::close(bool flush_first) {
  co_await tasks_.join();
  SKIFF_ASSERT(!mutex_.locked(), "the inner log was closed while in use");
  Result<void> outcome;
  if (flush_first) outcome = co_await flush();
  co_await tasks_.join();  // a task may signal before it exits
  const auto closed = co_await log_->close();
  if (outcome) outcome = closed;
  co_return outcome;
}

}  // namespace skiff::raft

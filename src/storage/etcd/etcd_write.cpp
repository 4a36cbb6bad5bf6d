// Implements forward(), which turns Ops into etcd transactions.
#include <algorithm>
#include <unordered_map>

#include "etcd_log.hpp"
#include "skiff/storage/store/transaction.hpp"

namespace skiff::etcd {
namespace {

constexpr int kMaxAttempts = 64;            // for an Op that has to read a key first
constexpr Duration kDataKeysDelay = 100ms;  // for the watch to deliver new data keys
constexpr std::size_t kMaxJobs = 50'000;
constexpr std::size_t kMaxBytes = 256U << 20U;

using store::Op;

std::string quoted(const Op& op) { return "\"" + op.key + "\""; }

bool share_counter(const Op& a, const Op& b) {
  constexpr auto kKey = &store::Increment::key;
  return std::ranges::find_first_of(a.increments, b.increments, {}, kKey, kKey) !=
         a.increments.end();
}

// With a fencing token, a failed transaction also reads the leader's key, to tell the causes apart.
void add_conditions(TxnRequest& txn, const Keys& keys, const Op& op) {
  for (const store::Guard& guard : op.guards) {
    const store::Range range = keys.objects(guard.range);
    txn.require(range.begin, guard.modified == 0 ? range.end : "", guard.modified);
  }
  if (op.election_term == 0) return;
  txn.require(keys.leader, "", op.election_term).else_range({keys.leader, "", 0, 1, true});
}

std::size_t cost(const Op& op) { return op.key.size() + op.value.size() + 256; }

}  // namespace

Task<std::vector<Result<Revision>>> EtcdLog::forward(std::vector<Op> ops) {
  std::size_t bytes = 0;
  for (const Op& op : ops) bytes += cost(op);
  const auto refuse = [&](const Error& e) { return std::vector<Result<Revision>>(ops.size(), e); };
  if (leader_role() == store::LeaderRole::none) co_return refuse(offline_error());
  if (pending_jobs_ + ops.size() > kMaxJobs || pending_bytes_ + bytes > kMaxBytes) {
    co_return refuse(
        {Code::too_many_requests, "etcd cannot keep up with the writes; try again later"});
  }
  const auto call = std::make_shared<Call>(env_.executor, ops.size());
  std::vector<JobPtr> jobs;
  std::unordered_map<std::string_view, Job*> last;
  for (Op& op : ops) {
    auto job = std::make_shared<Job>();
    job->op = std::move(op);
    job->call = call;
    Job*& before = last[job->op.key];
    if (before != nullptr) {
      before->next = job;
    } else {
      queue_.push_back(job);
    }
    before = job.get();
    jobs.push_back(std::move(job));
  }
  pending_jobs_ += jobs.size();
  pending_bytes_ += bytes;
  for (std::size_t i = jobs.size(); i > 0 && workers_ < options_.connections; --i) {
    ++workers_;
    tasks_.spawn("etcd writer", run_jobs());
  }
  while (call->remaining > 0) co_await call->done.wait();
  std::vector<Result<Revision>> results;
  results.reserve(jobs.size());
  for (const JobPtr& job : jobs) results.push_back(std::move(job->result));
  co_return results;
}

// Jobs that share a counter run one after another, because all but one would have to start again.
// The worker that ends one takes the next.
EtcdLog::JobPtr EtcdLog::take_job() {
  const auto ready = std::ranges::find_if(queue_, [&](const JobPtr& job) {
    return std::ranges::none_of(
        in_flight_, [&](const JobPtr& running) { return share_counter(job->op, running->op); });
  });
  if (ready == queue_.end()) return nullptr;
  in_flight_.push_back(*ready);
  queue_.erase(ready);
  return in_flight_.back();
}

Task<void> EtcdLog::run_jobs() {
  while (const JobPtr job = take_job()) {
    Result<Revision> result = co_await commit_job(job);
    std::erase(in_flight_, job);
    if (job->next) queue_.push_front(job->next);
    finish(job, std::move(result));
  }
  --workers_;
}

void EtcdLog::finish(const JobPtr& job, Result<Revision> result) {
  job->result = std::move(result);
  job->next.reset();
  --pending_jobs_;
  pending_bytes_ -= cost(job->op);
  if (--job->call->remaining == 0) job->call->done.notify_all();
}

void EtcdLog::fail_waiting(const Error& error) {
  std::vector<JobPtr> all = std::exchange(in_flight_, {});
  all.insert(all.end(), queue_.begin(), queue_.end());
  queue_.clear();
  for (JobPtr job : all) {
    while (job) {
      const JobPtr next = job->next;
      finish(job, error);
      job = next;
    }
  }
}

Task<Result<EtcdLog::KeyState>> EtcdLog::read_key(std::string key, bool with_value) {
  const std::string name = codec_.keys.object(key);
  SKIFF_CO_TRY(auto found, co_await gateway_.range(RangeRequest{name, "", 0, 1, !with_value}));
  KeyState known;
  if (found.kvs.empty()) co_return known;
  const KeyValue& kv = found.kvs[0];
  known.created = kv.created;
  known.modified = kv.modified;
  if (!with_value) co_return known;
  auto envelope = decode(kv.value);
  if (!envelope) co_return annotate(envelope.error(), "\"" + name + "\" in etcd");
  known.envelope = std::move(*envelope);
  co_return known;
}

// Returns the further puts of the transaction. etcd cannot add, so each increment becomes a put
// that expects the version that is read here.
Task<Result<std::vector<Op>>> EtcdLog::resolve_puts(JobPtr job) {
  std::vector<Op> puts = job->op.puts;
  for (const store::Increment& increment : job->op.increments) {
    SKIFF_CO_TRY(const KeyState counter, co_await read_key(increment.key, true));
    SKIFF_CO_TRY(const std::string value,
                 codec_.decrypt(increment.key, counter.envelope.value_or(Envelope())));
    SKIFF_CO_TRY(Op put, store::resolve_increment(increment, value, counter.modified));
    puts.push_back(std::move(put));
  }
  co_return puts;
}

// An Op with a precondition is one transaction. Other Ops, and erases (whose tombstone describes
// the erased value), read the key first and use the result as their precondition, so that a retry
// never writes twice.
Task<Result<Revision>> EtcdLog::commit_job(JobPtr job) {
  const Op& op = job->op;
  SKIFF_CO_CHECK(store::check_well_formed(op));
  const bool erase = op.type == Op::Type::erase;
  std::vector<Revision> refused;  // what the last attempt expected of the keys that it wrote
  for (int tries = 0; tries < kMaxAttempts; ++tries) {
    KeyState known;
    if (erase || !op.expect) {
      const bool with_value = erase && (op.value.empty() || op.attributes.empty());
      SKIFF_CO_TRY(known, co_await read_key(op.key, with_value));
      SKIFF_CO_CHECK(store::check_expectation(op, known.modified));
    } else {
      known.modified = *op.expect;
    }
    SKIFF_CO_TRY(std::vector<Op> puts, co_await resolve_puts(job));
    std::vector<Revision> expected{known.modified};
    for (const Op& put : puts) expected.push_back(*put.expect);
    // What was read is unchanged, so it is one of the caller's conditions that has failed.
    if (expected == refused) {
      co_return Error{Code::conflict, quoted(op) + " depends on a key that has changed"};
    }
    SKIFF_CO_TRY(const WriteResult written, co_await write(job, std::move(known), std::move(puts)));
    if (written.revision != 0) co_return written.revision;
    if (written.stale_data_keys) {
      co_await env_.clock->sleep_for(kDataKeysDelay);
      continue;
    }
    SKIFF_CO_CHECK(store::check_expectation(op, written.found));
    if (written.found == expected.front()) refused = std::move(expected);
  }
  // A busy counter may hide that a guard has failed, so the caller has to read again.
  co_return Error{op.increments.empty() ? Code::too_many_requests : Code::conflict,
                  quoted(op) + " has too many concurrent modifications"};
}

// An erase without a final value uses the last stored value.
Result<void> EtcdLog::copy_last_state(Envelope& tombstone, const Op& op,
                                      const KeyState& known) const {
  if (!known.envelope) return {};
  if (op.attributes.empty()) tombstone.attributes = known.envelope->attributes;
  if (!op.value.empty()) return {};
  SKIFF_TRY(std::string value, codec_.decrypt(op.key, *known.envelope));
  Op last;
  last.type = Op::Type::erase;
  last.key = op.key;
  last.value = insert_revision(std::move(value), known.envelope->slot, known.modified);
  Envelope last_state = codec_.envelope(last);
  tombstone.value = std::move(last_state.value);
  tombstone.encrypted = last_state.encrypted;
  tombstone.slot = store::kNoSlot;
  return {};
}

Task<Result<EtcdLog::WriteResult>> EtcdLog::write(JobPtr job, KeyState known,
                                                  std::vector<Op> puts) {
  const Op& op = job->op;
  const bool erase = op.type == Op::Type::erase;
  Envelope envelope = codec_.envelope(op);
  envelope.write_id = env_.random->next();
  envelope.time = env_.clock->wall().time_since_epoch().count();
  envelope.previous = known.modified;
  envelope.created = known.created;
  const std::string name = codec_.keys.object(op.key);
  TxnRequest txn(name, known.modified);
  if (erase) {
    SKIFF_CO_CHECK(copy_last_state(envelope, op, known));
    txn.erase(name).put(codec_.keys.newest, encode(envelope));
  } else {
    txn.put(name, encode(envelope)).put(codec_.keys.newest, "");
  }
  bool encrypted = envelope.encrypted;
  for (const Op& put : puts) {
    Envelope further = codec_.envelope(put);
    further.time = envelope.time;
    further.previous = *put.expect;
    encrypted = encrypted || further.encrypted;
    const std::string key = codec_.keys.object(put.key);
    txn.require(key, "", *put.expect).put(key, encode(further));
  }
  txn.else_range({name, "", 0, 1, true});
  add_conditions(txn, codec_.keys, op);
  // This server may not have seen a rotation yet, or a restore of etcd that has removed its key.
  const Revision data_keys = encrypted ? codec_.data_keys_revision() : 0;
  if (data_keys != 0) {
    const std::string key = codec_.keys.object(store::kDataKeysKey);
    txn.require(key, "", data_keys).else_range({key, "", 0, 1, true});
  }
  // A revision never recurs, but absence does: a repeated create could restore a deleted object.
  Delivery delivery{.at_most_once = known.modified == 0};
  const auto response = co_await gateway_.call("/v3/kv/txn", std::move(txn).body(), &delivery);
  if (!response) {
    if (is_no_space(response.error())) set_full(true);
    Error error = annotate(response.error(), quoted(op));
    if (delivery.maybe_applied) error.message += " (it is not known whether the write was applied)";
    co_return error;
  }
  const auto read = parse_txn_response(*response);
  if (!read) co_return annotate(read.error(), quoted(op));
  WriteResult out;
  if (read->succeeded) {
    set_full(false);
    out.revision = read->revision;
    co_return out;
  }
  if (delivery.maybe_applied) {
    SKIFF_CO_TRY(out.revision, co_await find_own_write(op.key, erase, envelope.write_id));
    co_return out;
  }
  if (op.election_term != 0) {
    const bool leads = read->ranges.size() >= 2 && !read->ranges[1].kvs.empty() &&
                       read->ranges[1].kvs[0].modified == op.election_term;
    if (!leads) co_return unavailable("this server is no longer the leader: nothing was written");
  }
  if (data_keys != 0 && !read->ranges.empty()) {
    const auto& stored = read->ranges.back().kvs;
    out.stale_data_keys = stored.empty() || stored[0].modified != data_keys;
  }
  if (!read->ranges.empty() && !read->ranges[0].kvs.empty()) {
    out.found = read->ranges[0].kvs[0].modified;
  }
  co_return out;
}

// After a retry finds the key changed, checks whether the first attempt succeeded.
Task<Result<Revision>> EtcdLog::find_own_write(std::string key, bool erase,
                                               std::uint64_t write_id) {
  const RangeRequest request{erase ? codec_.keys.newest : codec_.keys.object(key)};
  SKIFF_CO_TRY(const auto response, co_await gateway_.range(request));
  if (!response.kvs.empty()) {
    const auto envelope = decode(response.kvs[0].value);
    if (envelope && envelope->write_id == write_id) co_return response.kvs[0].modified;
  }
  co_return unavailable("\"" + key +
                        "\": the connection to etcd was lost and the key has since changed; it is "
                        "not known whether the write was applied");
}

}  // namespace skiff::etcd

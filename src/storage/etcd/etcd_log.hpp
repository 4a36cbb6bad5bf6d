// The Log implementation on etcd. Reads, writes and the watch are in separate files.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec.hpp"
#include "gateway.hpp"

namespace skiff::etcd {

class EtcdLog final : public store::Log {
 public:
  EtcdLog(Env env, EtcdOptions options);

  Task<Result<Recovered>> replay(std::function<void(store::Record)> each) override;
  Task<Result<void>> append(store::Records records) override;
  Task<Result<std::vector<store::Record>>> history(store::Range range, Revision after,
                                                   Revision until, std::size_t limit) override;
  Task<Result<std::vector<store::Record>>> state(store::Range range, Revision at,
                                                 std::size_t limit) override;
  Revision compacted() const override { return compacted_; }
  Task<Result<void>> compact(Revision revision) override;
  Task<Result<void>> sync() override { co_return Result<void>(); }  // etcd has already synced
  Task<Result<void>> close() override;

  void attach(store::LogListener& listener) override { listener_ = &listener; }
  store::LeaderRole leader_role() const override;
  bool may_lag() const override { return true; }
  Task<std::vector<Result<Revision>>> forward(std::vector<store::Op> ops) override;
  Task<Result<Revision>> barrier() override;
  Task<Result<void>> replace(Recovered at, std::vector<store::Record> state) override;

 private:
  // --- etcd_read.cpp
  struct Listing {
    Revision revision = 0;
    std::vector<store::Record> records;
  };
  // `at` 0: the newest.
  Task<Result<Listing>> list(store::Range range, Revision at, std::size_t limit);
  Task<Result<void>> claim_prefix();
  // Puts `value` if `key` is absent, and returns the stored value.
  Task<Result<std::string>> put_if_absent(std::string key, std::string value);
  Task<Result<void>> refresh_compacted(Revision newest);
  Task<Result<bool>> readable(Revision at);
  Task<Error> as_expired(Error error);
  Task<Result<Revision>> newest_until(Revision until);
  Task<Result<std::vector<store::Record>>> key_history(std::string key, Revision after,
                                                       Revision until, std::size_t limit);
  Task<Result<std::vector<store::Record>>> range_history(store::Range range, Revision after,
                                                         Revision until, std::size_t limit);
  Task<Result<store::Record>> tombstone_at(Revision at);

  // --- etcd_write.cpp
  struct Call {  // one forward()
    Call(Executor executor, std::size_t jobs) : remaining(jobs), done(std::move(executor)) {}
    std::size_t remaining;
    Signal done;
  };
  struct Job {
    store::Op op;
    std::shared_ptr<Call> call;
    std::shared_ptr<Job> next;  // next job for the same key and call; starts after this one
    Result<Revision> result = Revision{0};
  };
  using JobPtr = std::shared_ptr<Job>;
  struct KeyState {
    Revision created = 0;
    Revision modified = 0;  // 0: the key does not exist
    std::optional<Envelope> envelope;
  };
  struct WriteResult {
    bool stale_data_keys = false;  // nothing was written, because etcd has other data keys
    Revision revision = 0;         // 0: a comparison has failed
    Revision found = 0;            // in that case, the modified revision of the Op's own key
  };
  JobPtr take_job();
  Task<void> run_jobs();
  void finish(const JobPtr& job, Result<Revision> result);
  void fail_waiting(const Error& error);
  Task<Result<Revision>> commit_job(JobPtr job);
  Task<Result<KeyState>> read_key(std::string key, bool with_value);
  Task<Result<std::vector<store::Op>>> resolve_puts(JobPtr job);
  Task<Result<WriteResult>> write(JobPtr job, KeyState known, std::vector<store::Op> puts);
  Task<Result<Revision>> find_own_write(std::string key, bool erase, std::uint64_t write_id);
  Result<void> copy_last_state(Envelope& tombstone, const store::Op& op,
                               const KeyState& known) const;

  // --- etcd_follow.cpp
  Task<void> watch_loop();
  Task<Error> watch_once();
  Task<Result<Revision>> probe();
  Task<Result<void>> check_instance();
  Task<Result<void>> check_timeline();
  void remember_newest(const std::vector<store::Record>& state);
  Error mark_replaced(const std::string& cause);
  Task<Result<void>> resync();
  Result<void> handle_watch_response(const WatchResponse& response, RecordAssembler& assembler);
  void set_online(bool online, const Error* error);
  void set_full(bool full);
  Task<void> compaction_loop();
  Task<Result<void>> compact_once(Revision target);

  // --- etcd_log.cpp
  Error offline_error() const;
  Task<void> read_rounds();

  Env env_;
  const EtcdOptions options_;
  Gateway gateway_;
  Codec codec_;
  store::LogListener* listener_ = nullptr;

  metrics::Registry own_metrics_;  // used if no registry is provided
  metrics::Gauge& connected_;
  metrics::Gauge& full_gauge_;
  metrics::Counter& watches_;
  metrics::Counter& relists_;

  bool online_ = false;
  bool watch_established_ = false;    // the current or last watch was established
  bool health_check_failed_ = false;  // and it ended because a health check failed
  bool closed_ = false;
  bool full_ = false;             // according to the last write
  std::string connection_error_;  // the last reported connection error
  std::string watched_endpoint_;  // of the current or last watch
  std::string etcd_cluster_id_;
  std::string instance_;
  std::optional<Error> replaced_;        // permanent error: etcd was replaced
  Revision next_revision_ = 0;           // everything before was delivered
  std::optional<store::Record> newest_;  // the newest record that was loaded or delivered
  Revision compacted_ = 0;

  std::deque<JobPtr> queue_;
  std::vector<JobPtr> in_flight_;
  std::size_t pending_jobs_ = 0;  // in queue_, in_flight_ and behind those
  std::size_t pending_bytes_ = 0;
  std::size_t workers_ = 0;

  struct Round {  // barriers that share a read
    explicit Round(Executor executor) : done(std::move(executor)) {}
    bool finished = false;
    Result<Revision> outcome = Revision{0};
    Signal done;
  };
  std::shared_ptr<Round> next_round_;
  std::shared_ptr<Round> round_;
  bool reading_ = false;

  TaskGroup tasks_;
};

}  // namespace skiff::etcd

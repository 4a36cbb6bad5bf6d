// The watchable store: an ordered map from keys to bytes with multi-version concurrency control. It
// replaces etcd, as data store and as message bus, inside the process.
//
// One revision per written key (but see Op), counting up; numbers are never used twice. An empty
// store is at revision 1, so that 0 can mean "none". Reads and watches see exactly what is durable:
// an Op becomes visible in the same event loop iteration in which the log reports it durable, and
// watchers are notified in that iteration too. Everything runs on the loop given at open(); nothing
// here is thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/storage/store/item.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::store {

struct Page {
  std::vector<ItemPtr> items;  // in key order
  Revision revision = 0;       // the revision that was read
  bool more = false;           // the limit was reached and keys remain
  std::size_t remaining = 0;   // how many, if `more` and the read was at the newest revision
};

struct Event {
  enum class Type : std::uint8_t { put, erase };
  Type type = Type::put;
  ItemPtr item;  // put: the new version. erase: the last state; `modified` is the erasing revision
  ItemPtr previous;  // the version before; null for a created key
  Revision revision() const { return item->modified; }
};

// Events of one range in revision order, without gaps or repeats, starting after a given revision.
// One reader. Destroying it ends the watch; no next() may be waiting then.
class Watch {
 public:
  virtual ~Watch() = default;
  // Waits for events and returns all that are pending (at least one), oldest first. Fails with
  // Code::expired when this reader fell more than `max_pending` events behind and must relist, and
  // with Code::unavailable when the store was closed; both end the watch. Throws operation_aborted
  // when the waiting task is cancelled.
  virtual Task<Result<std::vector<Event>>> next() = 0;
  // Returns the pending events, if any, without waiting.
  virtual Result<std::vector<Event>> poll() = 0;
  // Returns the revision up to which all events were delivered, which is safe to send as a
  // bookmark.
  virtual Revision progress() const = 0;
};

struct WatchOptions {
  Range range;
  Revision after = 0;  // events with a greater revision; 0 means from now on
  // Only events whose item or previous version has this attribute.
  std::optional<std::pair<std::string, std::string>> attribute;
  std::size_t max_pending = 10'000;  // the watch fails with expired if exceeded
};

inline constexpr std::size_t kMinPagedBytes = 32U << 10U;
inline constexpr Duration kPageOutPeriod = std::chrono::seconds(10);

// For Store::page_out().
struct PagingOptions {
  std::string directory;  // for a file without a name, which ends with the process
  // Encrypts and authenticates every value in that file. Null: all values stay in memory.
  std::shared_ptr<const Encryptor> encryptor;
  std::uint64_t min_free_bytes = 1U << 30U;  // nothing is written to a disk that has less
  // Returns the short form of a large value, which stays in memory, if it has one. May be null.
  std::optional<std::string> (*summarize)(const Item&) = nullptr;
  // The values of keys with this prefix are paged out even if they are small. Empty: none are.
  std::string small_values_prefix;
  // Once a start has loaded this many bytes of pageable values, or reads have brought back as many,
  // values that nobody holds leave memory at once.
  std::size_t max_unused_bytes = SIZE_MAX;
};

enum class Detail : std::uint8_t {
  whole,
  summary,  // an Item may have the result of PagingOptions::summarize as its value
  // For reading more than fits in memory: an Item may be paged out. Pass it to Store::read_back()
  // before using its value, or sharing it with code that does.
  deferred,
  summary_or_deferred,
};

struct StoreOptions {
  std::size_t max_value_bytes = 3U << 20U;  // larger puts are refused with too_large
  // Bytes of values that may wait for the log; beyond it commits are refused with
  // too_many_requests.
  std::size_t max_waiting_bytes = 256U << 20U;
  // The window: history kept in memory for resumed watches and reads at older revisions,
  // independent of the log's retention on disk. A version is dropped once it has been superseded
  // for `history` (0: no age limit). The oldest are also dropped when the total exceeds the larger
  // of `history_bytes` (0: no limit) and a quarter of the size of the current versions in memory.
  // Checked on commit.
  Duration history = std::chrono::minutes(5);
  std::size_t history_bytes = 8U << 20U;
  PagingOptions paging;
};

class Store {
 public:
  // Replays `log`; env.clock is read, env.metrics may be null. Fails with a message for the user
  // when the log is damaged, locked or of a newer version.
  static Task<Result<std::unique_ptr<Store>>> open(Env env, std::unique_ptr<Log> log,
                                                   StoreOptions options);
  virtual ~Store() = default;

  virtual Revision revision() const = 0;   // newest durable revision
  virtual Revision compacted() const = 0;  // oldest revision that get_at and range_at can read
  virtual Revision compacted_in(const Range& range) const = 0;  // the same for some keys only
  // Waits until namespaces have lost history on this server for lack of space, and returns them.
  // "" stands for the keys that have none. For one caller.
  virtual Task<std::vector<std::string>> history_losers() = 0;
  // Oldest revision in memory: get, range and watch read from here on. Never below compacted().
  virtual Revision window() const = 0;
  // The size of the newest versions of all keys "/GROUP/RESOURCE/NS/NAME", paged out or not. It is
  // kept up to date, so the call reads none of them.
  virtual std::size_t bytes_in_namespace(std::string_view ns) const = 0;

  // Newest version, or the one at revision `at`. not_found; expired when `at` is older than
  // window(); bad_request when in the future.
  virtual Result<ItemPtr> get(std::string_view key, Revision at = 0) const = 0;
  virtual Result<Page> range(const Range& range, std::size_t limit = 0, Revision at = 0,
                             Detail detail = Detail::whole) const = 0;

  // The same at any retained revision: from memory where possible, else from the log's history.
  // expired when `at` is older than compacted_in().
  virtual Task<Result<ItemPtr>> get_at(std::string key, Revision at) = 0;
  virtual Task<Result<Page>> range_at(Range range, std::size_t limit, Revision at) = 0;
  // Returns the oldest `limit` (0: all) records of `range` in (after, until], with author and time.
  // Records that share a revision are returned together, even beyond the limit.
  // `until` 0 means the current revision. Fails with expired if `after` is older than
  // compacted_in(), unless watch() could start there.
  virtual Task<Result<std::vector<Record>>> history(Range range, Revision after, Revision until,
                                                    std::size_t limit) = 0;

  // Waits until this store reflects every write acknowledged by any server before the call, which
  // makes a following read linearizable. Returns immediately on a single server. Fails with
  // unavailable without quorum.
  virtual Task<Result<Revision>> barrier() = 0;
  // False if barrier() never has to wait, so that a caller may save the call.
  virtual bool may_lag() const = 0;
  // Gets, or waits for a change of, where Ops are validated. Always LeaderRole::leader on a single
  // server.
  virtual LeaderRole leader_role() const = 0;
  virtual Task<void> leader_changed() = 0;

  // Each Op is a transaction, whose result is the new version of its own key.
  //
  // Checks each Op against all previously accepted Ops (durable or in flight), gives it its own
  // result and revision, and persists all in one append. A rejected Op (conflict, not_found,
  // already_exists, too_large) does not affect the others. Returns after they are durable and
  // published. If the log fails, the Ops of that append and all Ops checked against them fail with
  // Code::unavailable and have no effect; reads continue. The next commit tries again, so the store
  // recovers as soon as the log does. If the caller is cancelled while waiting, the outcome is
  // unknown.
  //
  // With a shared log, Ops are forwarded, and this returns once their outcome, even a rejection, is
  // visible in this store, so later reads are at least as new. If the leader or datastore is lost
  // meanwhile, the result is unavailable, and the outcome is unknown unless the message says that
  // nothing was written. With LeaderRole::none, fails immediately with unavailable.
  virtual Task<std::vector<Result<ItemPtr>>> commit(std::vector<Op> ops) = 0;
  Task<Result<ItemPtr>> commit_one(Op op);

  // Returns the last append's error, if it failed. For readiness checks.
  virtual std::optional<Error> append_error() const = 0;

  // Starts a watch, which first replays past events after `after`. Fails with expired if `after` is
  // older than window(), unless the range is within one resource ("/GROUP/PLURAL/") that has lost
  // no later change. After a restart, the window is reloaded from the log on demand, up to
  // `history_bytes`; such a watch waits in next() and may fail with expired there.
  virtual Result<std::unique_ptr<Watch>> watch(WatchOptions options) = 0;

  // Discards versions superseded at or before `revision`, in memory and in the log, a slice per
  // event loop iteration. Running watches are not disturbed. bad_request when in the future;
  // nothing to do when already compacted.
  virtual Task<Result<void>> compact(Revision revision) = 0;

  // Moves to disk the current values of at least kMinPagedBytes, or with `small_values_prefix`,
  // that nobody has read or held since the previous call. If writing fails, they stay in memory.
  // Call every kPageOutPeriod, from one task. Any read brings a value back, blocking the loop, and
  // aborts the process if it cannot.
  virtual Task<void> page_out() = 0;
  // Brings back what range() would need, without blocking the loop.
  virtual Task<void> page_in(Range range, std::size_t limit = 0,
                             Detail detail = Detail::whole) const = 0;
  // Completes the Items of a deferred read, without blocking the loop. They stay complete while
  // they are held. Fails with expired if the store's state was replaced since that read.
  virtual Task<Result<void>> read_back(std::span<const ItemPtr> items) const = 0;

  // Flushes pending writes, ends all watches and closes the log. Must complete before the store is
  // destroyed, unless it is idle. No call may follow.
  virtual Task<Result<void>> close() = 0;
};

}  // namespace skiff::store

// Detects changes that other programs make to skiff's nftables tables, such as `nft flush ruleset`.
//
// The kernel increments a generation number with every transaction. RulesetWatcher polls that
// number, and ExpectedTables compares the tables only after it has changed. Change notifications
// are not used: while anyone subscribes to them, the kernel allocates a page for each set element
// of every transaction on the host (docs/decisions/0030-kernel-state.md).
#pragma once

#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {

enum class Check : std::uint8_t {
  existence,  // the tables exist and are not dormant; takes constant time
  contents,   // also their chains, rules, sets and elements
};

// Digests of the tables that a series of batches produces. Used by one thread at a time.
class ExpectedTables {
 public:
  // The first batch for a table must create it. After a failed commit, the next must replace it.
  void record(const Batch& batch);
  // Describes the first difference from the kernel's tables, or returns "". Ignores the elements of
  // dynamic sets. Blocks, and must not overlap with a commit to these tables.
  Result<std::string> compare(netlink::Socket& socket, Check check) const;
  // The number of rules and elements.
  std::size_t size() const noexcept;

 private:
  struct Chain {
    std::uint64_t hook = 0, rules = 0;  // hashes
    std::size_t count = 0;
    bool operator==(const Chain&) const = default;
  };
  struct Elements {
    bool dynamic = false;
    std::unordered_map<std::uint64_t, std::uint64_t>
        values;  // hash of the value by hash of the key
    bool operator==(const Elements&) const = default;
  };
  struct Table {
    std::uint32_t flags = 0;
    std::map<std::string, Chain> chains;
    std::map<std::string, Elements> sets;
  };
  using Key = std::pair<std::uint8_t, std::string>;  // family and name

  void apply(std::uint16_t type, ByteView payload);
  Result<void> load(netlink::Socket& socket, const Key& key, Check check);
  Result<std::string> compare_table(netlink::Socket& socket, const Key& key, Check check) const;

  std::map<Key, Table> tables_;
};

// Schedules comparisons. Use only on one strand.
class RulesetWatcher {
 public:
  // Watches the calling thread's network namespace, starting with the first call of next().
  explicit RulesetWatcher(Env env) : env_(env) {}

  // Returns once the ruleset has changed, with the check that is due. Polls every `period`.
  // Contents checks are delayed by half a millisecond per rule or element, up to 30 seconds.
  Task<Check> next(Duration period = 1s);
  // Call after each contents check. A difference that a repair does not remove slows the checks to
  // one per minute.
  void checked(std::size_t size, const std::string& difference);
  // Call if a contents check was due but could not be made.
  void postpone() noexcept { checked_.reset(); }

 private:
  Result<std::uint32_t> generation();

  Env env_;
  std::unique_ptr<netlink::Socket> socket_;
  std::optional<std::uint32_t> seen_, checked_;  // generations
  TimePoint next_contents_check_{};
  std::string difference_;
  int repeats_ = 0;  // of `difference_`
};

// The tables of a component that changes them step by step. One task calls apply() and
// was_changed(), so that no transaction is in progress during a comparison.
class OwnedTables {
 public:
  // `component` and `rules`, such as "Service rules", are literals for the log.
  OwnedTables(Env env, const char* component, const char* rules)
      : env_(env), component_(component), rules_(rules), watcher_(env) {}

  // `send` is commit() or commit_in_parts(). Returns the size of the datagram. Blocks.
  Result<std::size_t> apply(Batch batch,
                            Result<void> (*send)(netlink::Socket&, Batch, std::size_t*));
  // Returns once a check has become due. See RulesetWatcher::next().
  Task<void> wait_for_check(Duration period = 1s);
  bool check_due() const noexcept { return due_.has_value(); }
  // Makes the due check, or drops it if the caller is `rebuilding` anyway. Logs a difference.
  Task<bool> was_changed(bool rebuilding);

 private:
  Result<void> open();

  Env env_;
  const char *component_, *rules_;
  RulesetWatcher watcher_;
  std::optional<Check> due_;
  std::unique_ptr<netlink::Socket> socket_;
  ExpectedTables expected_;
};

}  // namespace skiff::nft

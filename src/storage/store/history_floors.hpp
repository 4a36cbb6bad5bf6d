// From which revision on the history on disk is complete. That differs between keys once the
// largest namespaces have lost their oldest versions.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/thread_mutex.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::store {

// The NS of "/GROUP/RESOURCE/NS/NAME". Empty for all other keys, and for skiff's own records.
std::string_view namespace_in_key(std::string_view key);

class HistoryFloors {
 public:
  explicit HistoryFloors(Revision common = 0) : common_(common) {}

  Revision common() const noexcept { return common_; }  // no key can be read before this
  Revision of(const Range& range) const;                // all its keys can be read from here on
  Revision newest() const { return of(Range()); }
  bool is_uniform() const noexcept { return prefixes_.empty(); }

  void raise(Revision revision);
  // For the keys that equal `key` up to its last slash.
  void raise(std::string_view key, Revision revision);

  std::string encode() const;
  static std::optional<HistoryFloors> decode(std::string_view bytes);

 private:
  Revision common_;
  std::map<std::string, Revision, std::less<>> prefixes_;  // all above `common_`
};

// What the writer tells the other threads of the history. Thread-safe.
class Retention {
 public:
  void set(HistoryFloors floors);
  Revision newest() const noexcept { return newest_; }
  Revision floor_of(const Range& range) const;
  // Fails with expired. A read checks again when it ends, to detect that its result is incomplete.
  Result<void> check(const Range& range, Revision revision) const;

  void add_losers(std::set<std::string> namespaces);
  std::set<std::string> take_losers();

 private:
  mutable ThreadMutex mutex_;
  HistoryFloors floors_ SKIFF_GUARDED_BY(mutex_);
  std::set<std::string> losers_ SKIFF_GUARDED_BY(mutex_);
  std::atomic<Revision> newest_{0};
};

}  // namespace skiff::store

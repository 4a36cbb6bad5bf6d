// Checks watch guarantees against the commits: events arrive in revision order and exactly once,
// bookmarks are accurate, and resuming neither skips nor repeats.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::test {

// One accepted write, or one event of it.
struct WatchedChange {
  std::int64_t revision = 0;
  std::string key;
  std::uint64_t value = 0;    // a hash or a number that tells versions apart
  std::int64_t previous = 0;  // revision of the version it replaced; 0: none
  bool erase = false;
  bool operator==(const WatchedChange&) const = default;
};
std::string describe(const WatchedChange& change);

// All committed changes, collected in any order from acknowledgements and watch events. Two
// different changes with one revision are a violation, which is reported to the caller that adds
// the second.
class CommittedChanges {
 public:
  // Returns a message if the change contradicts a known one, or else "".
  std::string add(const WatchedChange& change);
  const std::map<std::int64_t, WatchedChange>& all() const { return changes_; }

 private:
  std::map<std::int64_t, WatchedChange> changes_;
};

// Follows one reader of the keys that begin with `prefix`, through all its watches. Every call
// returns a description of the violation, or "".
class WatchChecker {
 public:
  WatchChecker(CommittedChanges& committed, std::string prefix)
      : committed_(committed), prefix_(std::move(prefix)) {}

  // Records a list at this revision, with the revision of each key. Events missed before it are not
  // checked, but the revision must not decrease.
  std::string listed(std::int64_t revision, const std::map<std::string, std::int64_t>& seen);
  // A watch begins after this revision: the reader's own position, or it would skip or repeat.
  std::string started(std::int64_t after);
  std::string event(const WatchedChange& change);
  std::string bookmark(std::int64_t revision);

  // Checks all events and bookmarks against the changes known so far. May be called repeatedly.
  std::string finish() const;

  std::int64_t position() const { return position_; }
  std::size_t events() const { return events_; }

 private:
  bool in_range(std::string_view key) const { return key.starts_with(prefix_); }
  // The period between two lists, in which every change of (from, through] must be delivered.
  struct Stretch {
    std::int64_t from = 0;
    std::int64_t through = 0;
    std::vector<std::int64_t> shown;
  };

  CommittedChanges& committed_;
  std::string prefix_;
  std::int64_t position_ = 0;
  std::size_t events_ = 0;
  std::map<std::string, std::int64_t> state_;  // key to revision, kept from events alone
  std::vector<Stretch> stretches_;
};

}  // namespace skiff::test

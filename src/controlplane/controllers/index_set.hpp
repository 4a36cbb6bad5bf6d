// A set of Job completion indexes or StatefulSet ordinals. It is stored as intervals, as in
// status.completedIndexes: "1,3-5,7".
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::controllers {

class IndexSet {
 public:
  // Indexes from `end` on are left out; malformed intervals are skipped.
  static IndexSet parse(std::string_view text, std::int64_t end);

  void insert(std::int64_t index) { insert(index, index); }
  void insert(std::int64_t first, std::int64_t last);
  void insert(const IndexSet& others);
  void erase(std::int64_t index);
  bool contains(std::int64_t index) const;
  std::int64_t size() const;
  bool empty() const noexcept { return intervals_.empty(); }
  // Returns the size of the intersection.
  std::int64_t intersection_size(const IndexSet& other) const;
  // The number of indexes in [first, end).
  std::int64_t count(std::int64_t first, std::int64_t end) const;
  std::optional<std::int64_t> last_below(std::int64_t end) const;
  // The lowest index from `first` on that is not in the set.
  std::int64_t first_missing(std::int64_t first) const;
  // The lowest `count` indexes below `end` that are not in the set.
  std::vector<std::int64_t> missing(std::size_t count, std::int64_t end) const;
  std::string to_string() const;  // two consecutive indexes as "1,2", more as "1-3"

  bool operator==(const IndexSet&) const = default;

 private:
  struct Interval {
    std::int64_t first;
    std::int64_t last;
    bool operator==(const Interval&) const = default;
  };
  std::vector<Interval> intervals_;  // in order, with gaps between them
};

}  // namespace skiff::controllers

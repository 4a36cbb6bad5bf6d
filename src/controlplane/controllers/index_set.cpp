#include "index_set.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {

IndexSet IndexSet::parse(std::string_view text, std::int64_t end) {
  std::vector<std::pair<std::int64_t, std::int64_t>> parts;
  while (!text.empty()) {
    const std::string_view part = next_token(text, ',');
    const std::size_t dash = part.find('-');
    const auto first = parse_integer(part.substr(0, dash));
    const auto last = dash == std::string_view::npos ? first : parse_integer(part.substr(dash + 1));
    if (!first || !last || *first < 0 || *first > *last || *first >= end) continue;
    parts.emplace_back(*first, std::min(*last, end - 1));
  }
  std::ranges::sort(parts);  // only an insertion at the end takes constant time
  IndexSet out;
  for (const auto& [first, last] : parts) out.insert(first, last);
  return out;
}

void IndexSet::insert(std::int64_t first, std::int64_t last) {
  // Everything that touches the new interval becomes part of it.
  const auto from = std::ranges::lower_bound(intervals_, first - 1, {}, &Interval::last);
  auto to = from;
  for (; to != intervals_.end() && to->first <= last + 1; ++to) {
    first = std::min(first, to->first);
    last = std::max(last, to->last);
  }
  const auto at = intervals_.erase(from, to);
  intervals_.insert(at, {first, last});
}

void IndexSet::insert(const IndexSet& others) {
  std::vector<Interval> all;
  std::ranges::merge(intervals_, others.intervals_, std::back_inserter(all), {}, &Interval::first,
                     &Interval::first);
  intervals_.clear();
  for (const Interval& i : all) insert(i.first, i.last);
}

void IndexSet::erase(std::int64_t index) {
  const auto at = std::ranges::lower_bound(intervals_, index, {}, &Interval::last);
  if (at == intervals_.end() || at->first > index) return;
  if (at->first == at->last) {
    intervals_.erase(at);
  } else if (index == at->last) {
    --at->last;
  } else if (const std::int64_t first = std::exchange(at->first, index + 1); first < index) {
    intervals_.insert(at, {first, index - 1});
  }
}

bool IndexSet::contains(std::int64_t index) const {
  const auto at = std::ranges::lower_bound(intervals_, index, {}, &Interval::last);
  return at != intervals_.end() && at->first <= index;
}

std::int64_t IndexSet::size() const {
  std::int64_t sum = 0;
  for (const Interval& i : intervals_) sum += i.last - i.first + 1;
  return sum;
}

std::int64_t IndexSet::intersection_size(const IndexSet& other) const {
  std::int64_t sum = 0;
  auto a = intervals_.begin();
  auto b = other.intervals_.begin();
  while (a != intervals_.end() && b != other.intervals_.end()) {
    sum += std::max<std::int64_t>(0, std::min(a->last, b->last) - std::max(a->first, b->first) + 1);
    a->last < b->last ? ++a : ++b;
  }
  return sum;
}

std::int64_t IndexSet::count(std::int64_t first, std::int64_t end) const {
  IndexSet range;
  if (first < end) range.insert(first, end - 1);
  return intersection_size(range);
}

std::optional<std::int64_t> IndexSet::last_below(std::int64_t end) const {
  const auto after = std::ranges::lower_bound(intervals_, end, {}, &Interval::first);
  if (after == intervals_.begin()) return std::nullopt;
  return std::min(std::prev(after)->last, end - 1);
}

std::int64_t IndexSet::first_missing(std::int64_t first) const {
  const auto at = std::ranges::lower_bound(intervals_, first, {}, &Interval::last);
  return at != intervals_.end() && at->first <= first ? at->last + 1 : first;
}

std::vector<std::int64_t> IndexSet::missing(std::size_t count, std::int64_t end) const {
  std::vector<std::int64_t> out;
  for (auto i = first_missing(0); i < end && out.size() < count; i = first_missing(i + 1)) {
    out.push_back(i);
  }
  return out;
}

std::string IndexSet::to_string() const {
  std::string out;
  for (const Interval& i : intervals_) {
    if (!out.empty()) out += ',';
    out += fmt::to_string(i.first);
    if (i.last == i.first) continue;
    out += i.last == i.first + 1 ? ',' : '-';
    out += fmt::to_string(i.last);
  }
  return out;
}

}  // namespace skiff::controllers

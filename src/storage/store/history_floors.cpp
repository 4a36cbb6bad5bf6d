#include "history_floors.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "skiff/storage/store/wire.hpp"

namespace skiff::store {
namespace {

// Beyond this many, the lowest floor becomes the common one.
constexpr std::size_t kMaxFloors = 1000;

}  // namespace

std::string_view namespace_in_key(std::string_view key) {
  if (!key.starts_with('/') || key.starts_with("/skiff/") || std::ranges::count(key, '/') != 4)
    return {};
  key = key.substr(0, key.rfind('/'));
  return key.substr(key.rfind('/') + 1);
}

Revision HistoryFloors::of(const Range& range) const {
  Revision floor = common_;
  for (const auto& [prefix, revision] : prefixes_) {
    if (range.contains(prefix) || range.begin.starts_with(prefix))
      floor = std::max(floor, revision);
  }
  return floor;
}

void HistoryFloors::raise(Revision revision) {
  if (revision <= common_) return;
  common_ = revision;
  std::erase_if(prefixes_, [&](const auto& floor) { return floor.second <= revision; });
}

void HistoryFloors::raise(std::string_view key, Revision revision) {
  if (revision <= common_) return;
  Revision& floor = prefixes_[std::string(key.substr(0, key.rfind('/') + 1))];
  floor = std::max(floor, revision);
  if (prefixes_.size() <= kMaxFloors) return;
  raise(std::ranges::min_element(prefixes_, {}, [](const auto& f) { return f.second; })->second);
}

std::string HistoryFloors::encode() const {
  std::string out;
  put_signed(out, common_);
  put_number(out, prefixes_.size());
  for (const auto& [prefix, revision] : prefixes_) {
    put_bytes(out, prefix);
    put_signed(out, revision);
  }
  return out;
}

std::optional<HistoryFloors> HistoryFloors::decode(std::string_view bytes) {
  WireReader in(bytes);
  HistoryFloors floors(in.signed_number());
  for (std::uint64_t count = in.number(); count > 0 && in.ok(); --count) {
    const std::string_view prefix = in.bytes();
    floors.raise(prefix, in.signed_number());
  }
  if (!in.done()) return std::nullopt;
  return floors;
}

void Retention::set(HistoryFloors floors) {
  const ThreadLock lock(mutex_);
  floors_ = std::move(floors);
  newest_ = floors_.newest();
}

Revision Retention::floor_of(const Range& range) const {
  const ThreadLock lock(mutex_);
  return floors_.of(range);
}

Result<void> Retention::check(const Range& range, Revision revision) const {
  const Revision floor = floor_of(range);
  if (revision >= floor) return {};
  return Error{
      Code::expired,
      fmt::format("revision {} is too old: the oldest retained revision is {}", revision, floor)};
}

void Retention::add_losers(std::set<std::string> namespaces) {
  const ThreadLock lock(mutex_);
  losers_.merge(namespaces);
}

std::set<std::string> Retention::take_losers() {
  const ThreadLock lock(mutex_);
  return std::exchange(losers_, {});
}

}  // namespace skiff::store

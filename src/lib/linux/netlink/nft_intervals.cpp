// nftables interval sets.
#include "skiff/lib/linux/nft_intervals.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/lib/base/fnv.hpp"

namespace skiff::nft {

Interval interval_of(const netlink::Prefix& prefix) {
  const Bytes mask = prefix.mask();
  Interval out;
  for (std::size_t i = 0; i < mask.size(); ++i) {
    out.first = out.first << 8U | static_cast<std::uint8_t>(prefix.address.bytes[i] & mask[i]);
    out.last = out.last << 8U | static_cast<std::uint8_t>(prefix.address.bytes[i] | ~mask[i]);
  }
  return out;
}

Intervals merge_intervals(Intervals intervals) {
  std::ranges::sort(intervals, {}, &Interval::first);
  Intervals out;
  for (const Interval& next : intervals) {
    if (next.first > next.last) continue;
    if (!out.empty() && (next.first == 0 || next.first - 1 <= out.back().last)) {
      out.back().last = std::max(out.back().last, next.last);
    } else {
      out.push_back(next);
    }
  }
  return out;
}

Intervals subtract_intervals(Interval whole, Intervals holes) {
  Intervals out;
  for (const Interval& hole : merge_intervals(std::move(holes))) {
    if (hole.last < whole.first || hole.first > whole.last) continue;
    if (hole.first > whole.first) out.push_back({whole.first, hole.first - 1});
    if (hole.last >= whole.last) return out;
    whole.first = hole.last + 1;
  }
  out.push_back(whole);
  return out;
}

std::string IntervalSet::name(std::string_view scope) const {
  const std::string_view content(reinterpret_cast<const char*>(intervals.data()),
                                 intervals.size() * sizeof(Interval));
  return fmt::format("{}/{}/{:016x}", key == Part::port ? "ports" : "addresses", scope,
                     fnv1a_64(content));
}

Bytes IntervalSet::encode(Interval::Number number) const {
  Bytes out(key == Part::ipv6 ? 16 : key == Part::port ? 2 : 4);
  for (auto byte = out.rbegin(); byte != out.rend(); ++byte, number >>= 8U) {
    *byte = static_cast<std::uint8_t>(number);
  }
  return out;
}

void IntervalSet::write(Batch& batch, const std::string& set_name) const {
  batch.add_set({.name = set_name, .key = {key}, .intervals = true});
  const Bytes wrapped = encode(0);
  std::vector<Element> elements;
  for (const Interval& interval : intervals) {
    elements.push_back({.key = encode(interval.first)});
    // A range that includes the highest key has no end element.
    Bytes end = encode(interval.last + 1);
    if (end != wrapped) elements.push_back({.key = std::move(end), .interval_end = true});
  }
  batch.add_elements(set_name, elements);
}

}  // namespace skiff::nft

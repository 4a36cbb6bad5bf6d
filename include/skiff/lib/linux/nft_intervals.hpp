// Lists of address or port ranges as nftables interval sets, so that a rule has the same size
// however long the list is. (The kernel allows 128 expressions per rule.) Pure.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {

// An inclusive range of addresses of one family, or of ports, as numbers.
struct Interval {
  __extension__ using Number = unsigned __int128;
  Number first = 0, last = 0;
  bool operator==(const Interval&) const = default;
};
using Intervals = std::vector<Interval>;

Interval interval_of(const netlink::Prefix& prefix);
// Sorts the ranges and joins those that overlap or are adjacent.
Intervals merge_intervals(Intervals intervals);
// The parts of `whole` outside all of `holes`, in order. Holes may overlap and exceed `whole`.
Intervals subtract_intervals(Interval whole, Intervals holes);

struct IntervalSet {
  Part key = Part::ipv4;  // ipv4, ipv6 or port
  Intervals intervals;    // as merge_intervals() returns them

  // Derived from a hash of the content, which is not cryptographic: use one scope per tenant.
  std::string name(std::string_view scope) const;
  // A number as it appears in a packet.
  Bytes encode(Interval::Number number) const;
  // Adds the set and its elements to the batch.
  void write(Batch& batch, const std::string& set_name) const;
};

}  // namespace skiff::nft

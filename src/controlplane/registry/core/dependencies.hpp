// What the transaction of a write contains besides its own object.
#pragma once

#include <fmt/format.h>

#include "skiff/storage/store/store.hpp"
#include "skiff/storage/store/transaction.hpp"

namespace skiff::registry {

// See store::Op. Planning reserves nothing, so there is nothing to undo if a write fails.
struct Dependencies {
  std::vector<store::Guard> guards;
  std::vector<store::Op> puts;
  std::vector<store::Increment> increments;
  // What the write takes from the ServiceAllocator.
  std::vector<std::string> cluster_ips;
  std::vector<int> node_ports;
};

// Counters detect concurrent writes that take from the same supply. Subjects may share a counter,
// which at worst makes a write plan again. So their number is fixed, and none is ever deleted.
// All servers must choose the same counter: changing a family needs a new cluster version.
struct CounterFamily {
  std::string_view name;
  std::uint64_t size;

  std::string key(std::uint64_t subject) const {
    return fmt::format("/skiff/counters/{}/{}", name, subject % size);
  }
  // Returns an increment that fails if the counter has changed since this call. Do not suspend
  // between this and reading the state that the counter protects.
  store::Increment read(const store::Store& store, std::uint64_t subject) const {
    store::Increment increment{.key = key(subject)};
    if (const auto item = store.get(increment.key))
      increment.seen = store::counter_value((*item)->value);
    return increment;
  }
};

}  // namespace skiff::registry

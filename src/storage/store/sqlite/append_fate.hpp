// Decides the race between the end of an append and its withdrawal.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Thread-safe. Whichever of keep() and withdraw() is called first returns true.
class AppendFate {
 public:
  bool keep() noexcept { return decide(State::kept); }
  bool withdraw() noexcept { return decide(State::withdrawn); }

 private:
  enum class State : std::uint8_t { open, kept, withdrawn };
  bool decide(State state) noexcept {
    State open = State::open;
    return state_.compare_exchange_strong(open, state);
  }
  std::atomic<State> state_{State::open};
};

// What the event loop and the writer thread share of an append.
struct AppendCall {
  // The file encrypts with new data keys from the moment that it has written them.
  bool withdraw() {
    const auto has_keys = [](const Record& record) { return record.item->key == kDataKeysKey; };
    return std::ranges::none_of(*records, has_keys) && fate.withdraw();
  }

  Records records;
  AppendFate fate;
  bool leaves_withdrawn_rows = false;  // a result
};

}  // namespace skiff::store

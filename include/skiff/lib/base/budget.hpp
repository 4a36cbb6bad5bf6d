// A limit on work or memory whose amount depends on user input. The owner chooses the unit.
#pragma once

#include <cstddef>

namespace skiff {

class Budget {
 public:
  explicit Budget(std::size_t limit) noexcept : left_(limit) {}

  // False if the total spent exceeds the limit, and on every later call.
  bool spend(std::size_t amount) noexcept {
    exceeded_ = exceeded_ || amount > left_;
    if (!exceeded_) left_ -= amount;
    return !exceeded_;
  }
  bool exceeded() const noexcept { return exceeded_; }

 private:
  std::size_t left_;
  bool exceeded_ = false;
};

}  // namespace skiff

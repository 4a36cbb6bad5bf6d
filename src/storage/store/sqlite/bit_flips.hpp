// Corrects a row in which one bit has flipped, by trying each bit against the row's checksum. With
// 64 bits of checksum, the chance to accept a wrong row is below one in 10^13.
#pragma once

#include <array>

#include "sqlite/sqlite_base.hpp"

namespace skiff::store {

class BitFlipCorrector {
 public:
  // Returns whether `row` matches its checksum afterwards. If it was corrected, its views point
  // into this object until the next call. The work grows with the square of the size, so large rows
  // are not tried, and no rows after a few seconds' worth. Blocks.
  bool make_intact(RawRecord& row);

 private:
  std::uint64_t remaining_bytes_ = std::uint64_t{1} << 32U;  // to hash
  std::array<std::string, 4> texts_;
};

}  // namespace skiff::store

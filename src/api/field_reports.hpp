// The limit on lists of unknown and duplicate fields.
#pragma once

#include <string>
#include <vector>

namespace skiff::api {

// Whether `reports`, which may be null, takes another entry. Each repeats its field's path, and one
// long key can be in all of them.
inline bool can_add_report(const std::vector<std::string>* reports) {
  constexpr std::size_t kMaxReports = 100, kLongReport = 4096;
  return reports != nullptr && reports->size() < kMaxReports &&
         (reports->empty() || reports->back().size() < kLongReport);
}

}  // namespace skiff::api

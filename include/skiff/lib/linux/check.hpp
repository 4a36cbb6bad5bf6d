// Host preflight checks for `skiff check`.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {

struct Finding {
  std::string what;  // "overlayfs"
  bool ok = false;
  std::string detail;  // what was found: "mounted and written to", "permission denied"
  std::string advice;  // if not ok: the consequence and the remedy
};

// Exercises each feature in short-lived child processes; leaves nothing behind. Blocking, some tens
// of milliseconds.
std::vector<Finding> check_host();

}  // namespace skiff::sys

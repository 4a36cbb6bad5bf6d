// The UIDs mapped in this process's user namespace; see user_namespaces(7).
#pragma once

#include <cstdint>

namespace skiff::sys {

struct UserRange {
  bool maps_all_uids = true;  // no user namespace, or one that maps all UIDs
  std::uint64_t count = 0;    // otherwise, the number of mapped UIDs, including 0
};
UserRange user_range();

}  // namespace skiff::sys

// Hooks into the simulator's own process. The linker redirects some calls here
// (tests/sim/CMakeLists.txt), and operator new is replaced. Every BlockingPool runs its work
// inline.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string_view>

namespace skiff::sim {

// mkdir, rename, symlink, chmod and remove fail with EIO if `fails` returns true for their path.
void set_file_faults(std::function<bool(std::string_view path)> fails);

// Runs `work`, and counts the blocks from operator new that it frees, by the address of the code
// that frees them (for addr2line). Blocks that it allocates are subtracted under address 0.
std::map<std::uintptr_t, std::int64_t> count_freed_blocks(const std::function<void()>& work);

}  // namespace skiff::sim

// Backs a large heap with transparent huge pages. With 4 KiB pages, most accesses to the objects of
// a large cluster miss the TLB. See docs/decisions/0050-allocator-and-request-cost.md.
#pragma once

#include <cstddef>
#include <span>

namespace skiff::sys {

// The memory from which malloc serves the main thread, which runs the event loop. It can change as
// soon as that thread allocates or frees memory.
std::span<std::byte> main_heap() noexcept;

// False if the kernel has no transparent huge pages, or the administrator has disabled them.
bool huge_pages_allowed();

// Excludes the anonymous mappings that exist now from huge pages, also from
// collapse_resident_pages(). Where those are always enabled, the kernel would fill the holes of a
// trimmed heap again. Programs that this process starts are not affected.
void avoid_huge_pages();

// Replaces the pages of each aligned, completely resident part of `memory` with a huge page, so the
// resident size does not grow. The contents stay the same, and other threads may use or unmap them
// meanwhile. Blocks for about a millisecond per new huge page. Does nothing before Linux 6.1, or if
// no huge page is free.
void collapse_resident_pages(std::span<std::byte> memory);

}  // namespace skiff::sys

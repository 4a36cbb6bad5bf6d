// Returns the memory that malloc keeps for reuse to the kernel. Thread-safe.
#pragma once

namespace skiff {

// Takes time in proportion to the heap, and blocks other threads' allocations meanwhile.
void release_free_memory();

// Lets release_free_memory() reach all of the calling thread's arena. BlockingPool calls it.
void register_thread_arena();

}  // namespace skiff

// Counts live bytes instead of resident memory, which depends on earlier inputs, on the allocator
// and on AddressSanitizer's quarantine.
#include "memory_limit.hpp"

#include <malloc.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <new>

#include "skiff/lib/base/result.hpp"

namespace {

constexpr std::int64_t kMaxGrowth = std::int64_t{128} << 20U;

std::atomic<bool> enforced = false;
std::atomic<std::int64_t> growth = 0;  // bytes; negative if the input has freed older blocks

void count_allocated(std::size_t size) {
  const auto bytes = static_cast<std::int64_t>(std::min<std::size_t>(size, INT64_MAX / 4));
  // Reporting the failure allocates too.
  if ((growth += bytes) <= kMaxGrowth || !enforced.exchange(false)) return;
  std::fprintf(stderr, "one input exceeded the memory limit of %d MiB, when allocating %zu bytes\n",
               static_cast<int>(kMaxGrowth >> 20U), size);
  std::abort();
}

void count_freed(std::size_t size) { growth -= static_cast<std::int64_t>(size); }

}  // namespace

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)

#include <sanitizer/allocator_interface.h>

[[gnu::constructor]] static void install_hooks() {
  const int installed = __sanitizer_install_malloc_and_free_hooks(
      [](const volatile void*, std::size_t size) { count_allocated(size); },
      [](const volatile void* block) {
        // An invalid block is left for the sanitizer to report.
        if (__sanitizer_get_ownership(block)) count_freed(__sanitizer_get_allocated_size(block));
      });
  SKIFF_ASSERT(installed != 0, "the sanitizer reports allocations");
}

#else

// A failed allocation counts too: it would succeed on a larger machine.
static void* counted(void* block, std::size_t size) {
  count_allocated(block != nullptr ? ::malloc_usable_size(block) : size);
  return block;
}

// The linker redirects the allocation functions here (--wrap).
extern "C" {
void* __real_malloc(std::size_t size);
void* __real_calloc(std::size_t items, std::size_t size);
void* __real_realloc(void* block, std::size_t size);
void* __real_aligned_alloc(std::size_t alignment, std::size_t size);
void __real_free(void* block);

void* __wrap_malloc(std::size_t size) { return counted(__real_malloc(size), size); }
void* __wrap_calloc(std::size_t items, std::size_t size) {
  return counted(__real_calloc(items, size), items * size);
}
void* __wrap_realloc(void* block, std::size_t size) {
  count_freed(::malloc_usable_size(block));
  return counted(__real_realloc(block, size), size);
}
void* __wrap_aligned_alloc(std::size_t alignment, std::size_t size) {
  return counted(__real_aligned_alloc(alignment, size), size);
}
void __wrap_free(void* block) {
  count_freed(::malloc_usable_size(block));
  __real_free(block);
}
}

// The linker cannot redirect the calls of a shared libstdc++.
void* operator new(std::size_t size) {
  if (void* block = __wrap_malloc(size)) return block;
  throw std::bad_alloc();
}
void operator delete(void* block) noexcept { __wrap_free(block); }
void operator delete(void* block, std::size_t /*size*/) noexcept { __wrap_free(block); }

#endif

MemoryLimit::MemoryLimit() {
  growth = 0;
  enforced = true;
}

MemoryLimit::~MemoryLimit() { enforced = false; }

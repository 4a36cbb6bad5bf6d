// The linker redirects the allocation functions here (--wrap), whichever library provides them.
// Coroutine frames and exceptions use the C functions, not operator new.
#include "counter.hpp"

#include <openssl/crypto.h>

#include <cstdlib>
#include <new>

#include "skiff/lib/base/result.hpp"

namespace {

std::size_t allocated_blocks = 0;
std::size_t allocated_bytes = 0;

void count(std::size_t size) {
  ++allocated_blocks;
  allocated_bytes += size;
}

}  // namespace

extern "C" {
void* __real_malloc(std::size_t size);
void* __real_calloc(std::size_t items, std::size_t size);
void* __real_realloc(void* block, std::size_t size);
void* __real_aligned_alloc(std::size_t alignment, std::size_t size);

void* __wrap_malloc(std::size_t size) {
  count(size);
  return __real_malloc(size);
}
void* __wrap_calloc(std::size_t items, std::size_t size) {
  count(items * size);
  return __real_calloc(items, size);
}
void* __wrap_realloc(void* block, std::size_t size) {
  count(size);
  return __real_realloc(block, size);
}
void* __wrap_aligned_alloc(std::size_t alignment, std::size_t size) {
  count(size);
  return __real_aligned_alloc(alignment, size);
}

// operator new, new[] and nothrow new. Those of other allocators than glibc's do not call malloc.
void* __wrap__Znwm(std::size_t size) {
  if (void* block = __wrap_malloc(size)) return block;
  throw std::bad_alloc();
}
void* __wrap__Znam(std::size_t size) { return __wrap__Znwm(size); }
void* __wrap__ZnwmRKSt9nothrow_t(std::size_t size, const std::nothrow_t& /*tag*/) {
  return __wrap_malloc(size);
}
}

namespace skiff::allocations {

Cost measure(std::string operation, const std::function<std::function<void()>(int)>& prepare) {
  constexpr int kWarmUp = 10, kCounted = 100;
  std::size_t count = 0, bytes = 0;
  for (int i = 0; i < kWarmUp + kCounted; ++i) {
    const std::function<void()> execute = prepare(i);
    allocated_blocks = allocated_bytes = 0;
    execute();
    if (i < kWarmUp) continue;
    count += allocated_blocks;
    bytes += allocated_bytes;
  }
  return {std::move(operation), static_cast<double>(count) / kCounted,
          static_cast<double>(bytes) / kCounted};
}

void exclude_openssl() {
  const int replaced = CRYPTO_set_mem_functions(
      [](std::size_t size, const char*, int) { return __real_malloc(size); },
      [](void* block, std::size_t size, const char*, int) { return __real_realloc(block, size); },
      [](void* block, const char*, int) { std::free(block); });
  SKIFF_ASSERT(replaced == 1, "OpenSSL has already allocated memory");
}

}  // namespace skiff::allocations

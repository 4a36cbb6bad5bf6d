#include "skiff/lib/base/heap.hpp"

#include <sys/mman.h>

#include <catch2/catch_test_macros.hpp>
#include <future>

#include "skiff/lib/base/task.hpp"

namespace skiff::heap_test {

// Sanitizers replace malloc.
#if defined(__LP64__) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
// Returns an address in the middle of the block.
std::uintptr_t use_large_block() {
  std::vector<char> block(8U << 20U);
  volatile char& byte = block[block.size() / 2];
  byte = 1;
  return reinterpret_cast<std::uintptr_t>(&byte);
}

bool is_resident(std::uintptr_t address) {
  const auto size = static_cast<std::uintptr_t>(::sysconf(_SC_PAGESIZE));
  unsigned char resident = 0;
  return ::mincore(reinterpret_cast<void*>(address / size * size), 1, &resident) == 0 &&
         (resident & 1U) != 0;
}

TEST_CASE("memory that a thread has freed is released") {
  release_free_memory();  // from now on, large blocks come from the arenas
  std::promise<std::uintptr_t> freed;
  auto address = freed.get_future();
  BlockingPool thread(1);
  thread.post([&] { freed.set_value(use_large_block()); });
  address.wait();
  SECTION("while it is idle") {}
  SECTION("after it has ended") { thread.join(); }
  release_free_memory();
  CHECK(!is_resident(address.get()));
}
#endif

}  // namespace skiff::heap_test

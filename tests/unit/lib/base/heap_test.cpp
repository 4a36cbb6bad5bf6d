#include "skiff/lib/base/heap.hpp"

#include <sys/mman.h>

#include <catch2/catch_test_macros.hpp>
#include <future>

#include "skiff/lib/base/task.hpp"

namespace skiff::heap_test {

// Sanitizers replace malloc.
#if defined(__LP64__) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
TEST_CASE("memory that an idle thread has freed is released") {
  release_free_memory();  // from now on, large blocks come from the arenas
  std::promise<std::uintptr_t> freed;
  auto address = freed.get_future();
  BlockingPool thread(1);
  thread.post([&] {
    std::uintptr_t middle = 0;
    {
      std::vector<char> block(8U << 20U);
      volatile char& byte = block[block.size() / 2];
      byte = 1;
      middle = reinterpret_cast<std::uintptr_t>(&byte);
    }
    freed.set_value(middle);
  });
  const auto size = static_cast<std::uintptr_t>(::sysconf(_SC_PAGESIZE));
  auto* page = reinterpret_cast<void*>(address.get() / size * size);
  release_free_memory();
  unsigned char resident = 0;
  CHECK((::mincore(page, 1, &resident) != 0 || (resident & 1U) == 0));
}
#endif

}  // namespace skiff::heap_test

#include "skiff/lib/linux/huge_pages.hpp"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <cstdio>
#include <fstream>
#include <memory>
#include <vector>

namespace huge_pages_test {

using namespace skiff;

namespace {

// Reads a size in KiB from /proc/self/smaps_rollup.
std::size_t bytes_of(const std::string& field) {
  std::ifstream file("/proc/self/smaps_rollup");
  std::size_t kib = 0;
  for (std::string word; file >> word;) {
    if (word == field + ":") file >> kib;
  }
  return kib * 1024;
}

std::size_t resident_pages(std::span<std::byte> memory, std::size_t page) {
  std::vector<unsigned char> flags(memory.size() / page);
  REQUIRE(::mincore(memory.data(), memory.size(), flags.data()) == 0);
  return static_cast<std::size_t>(std::ranges::count_if(flags, [](auto f) { return f & 1U; }));
}

}  // namespace

TEST_CASE("only completely resident memory is collapsed into huge pages") {
  constexpr std::size_t kHuge = 2U << 20U, kPage = 4096, kSize = 9 * kHuge;
  constexpr int kCollapse = 25;  // MADV_COLLAPSE
  void* start = ::mmap(nullptr, kSize, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  REQUIRE(start != MAP_FAILED);
  const std::shared_ptr<void> mapping(start, [](void* p) { ::munmap(p, kSize); });
  std::size_t space = kSize;
  const std::span all(static_cast<std::byte*>(std::align(kHuge, 8 * kHuge, start, space)),
                      8 * kHuge);
  std::ranges::fill(all, std::byte{7});
  // In the other modes, the kernel collapses pages by itself, or must not be asked to.
  std::string modes;
  std::getline(std::ifstream("/sys/kernel/mm/transparent_hugepage/enabled"), modes);
  if (modes.find("[madvise]") == std::string::npos || ::sysconf(_SC_PAGESIZE) != kPage ||
      ::madvise(&all[7 * kHuge], kHuge, kCollapse) != 0) {
    SKIP("needs transparent huge pages on request");
  }
  REQUIRE(::madvise(&all[2 * kHuge], kPage, MADV_DONTNEED) == 0);
  const std::size_t expected = bytes_of("AnonHugePages") + 4 * kHuge;

  // Of seven parts, the third has a hole, and the first and last are not completely in the range.
  // The kernel skips pages that it is working on, which the server's next call then collapses.
  for (int call = 0; call < 10 && bytes_of("AnonHugePages") < expected; ++call) {
    sys::collapse_resident_pages(all.subspan(100, 7 * kHuge - 200));
  }

  CHECK(bytes_of("AnonHugePages") == expected);
  CHECK(resident_pages(all, kPage) == all.size() / kPage - 1);
  CHECK(std::ranges::count(all, std::byte{7}) == std::ssize(all.subspan(kPage)));
}

TEST_CASE("the kernel is told to keep the heap in small pages") {
  if (!sys::huge_pages_allowed()) SKIP("needs transparent huge pages");
  const auto block = std::make_unique<char[]>(1000);
  sys::avoid_huge_pages();
  std::ifstream smaps("/proc/self/smaps");
  bool has_block = false;
  std::string flags;
  for (std::string line; std::getline(smaps, line);) {
    void *begin = nullptr, *end = nullptr;
    if (std::sscanf(line.c_str(), "%p-%p", &begin, &end) == 2)
      has_block = begin <= block.get() && block.get() < end;
    if (has_block && line.starts_with("VmFlags:")) flags = line;
  }
  CHECK(flags.contains(" nh"));
}

}  // namespace huge_pages_test

// A fuzz target for memory_limit_test.py. Each byte of the input allocates 50 MiB in one of several
// ways, or frees everything.
#include <cstdlib>
#include <string>
#include <vector>

#include "fuzz.hpp"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::size_t kStep = 50 << 20;
  static std::vector<std::string> strings;
  static std::vector<void*> blocks;
  for (const std::uint8_t step : std::span(data, size)) {
    if (step == 'n') strings.emplace_back().reserve(kStep);
    if (step == 'm') blocks.push_back(std::malloc(kStep));
    if (step == 'c') blocks.push_back(std::calloc(kStep / 2, 2));
    if (step == 'a') blocks.push_back(std::aligned_alloc(64, kStep));
    if (step == 'r') blocks.push_back(std::realloc(std::realloc(nullptr, kStep / 2), kStep));
    if (step != 'f') continue;
    strings.clear();
    for (void* block : blocks) std::free(block);
    blocks.clear();
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {"nf"};
  return kSeeds;
}

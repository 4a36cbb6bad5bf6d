// Gives libFuzzer a target's seeds and its memory limit.
#include <filesystem>
#include <fstream>
#include <iostream>

#include "fuzz.hpp"
#include "memory_limit.hpp"
#include "skiff/lib/base/log.hpp"

extern "C" {

int __real_LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size);

int __wrap_LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const MemoryLimit limit;
  return __real_LLVMFuzzerTestOneInput(data, size);
}

// Adds the seeds to the corpus, if the first argument is one.
int LLVMFuzzerInitialize(int* argc, char*** argv) {
  // A target sets itself up for its first input. It can enter a user namespace only before
  // libFuzzer starts a thread.
  if (!fuzz_seeds().empty()) {
    const std::string_view seed = fuzz_seeds().front();
    __wrap_LLVMFuzzerTestOneInput(reinterpret_cast<const std::uint8_t*>(seed.data()), seed.size());
  }
  const std::filesystem::path corpus = *argc > 1 ? (*argv)[1] : "";
  if (!std::filesystem::is_directory(corpus)) return 0;
  skiff::log::set_sink([](std::string_view line) {
    // The assertion that follows this line does not name the exception.
    if (line.find("task failed") != std::string_view::npos) std::cerr << line << '\n';
  });
  int number = 0;
  for (const std::string_view seed : fuzz_seeds()) {
    std::ofstream(corpus / ("seed-" + std::to_string(++number)), std::ios::binary) << seed;
  }
  return 0;
}
}

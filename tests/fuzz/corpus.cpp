#include "corpus.hpp"

#include <fmt/format.h>

#include <charconv>
#include <fstream>

#include "fuzz.hpp"
#include "memory_limit.hpp"
#include "skiff/lib/base/result.hpp"
#include "support/source_path.hpp"

namespace {

std::string path_of(std::string_view directory, std::string_view target) {
  return fmt::format("{}/{}/{}.txt", skiff::test::source_path("tests/fuzz"), directory, target);
}

std::string decode_input(std::string_view line) {
  std::string input;
  for (std::size_t i = 0; i < line.size(); ++i) {
    unsigned char byte = line[i];
    if (byte == '%') {
      SKIFF_ASSERT(i + 2 < line.size(), "an escape has two digits");
      std::from_chars(line.data() + i + 1, line.data() + i + 3, byte, 16);
      i += 2;
    }
    input += static_cast<char>(byte);
  }
  return input;
}

}  // namespace

std::vector<std::string> read_inputs(std::string_view directory, std::string_view target) {
  std::vector<std::string> inputs;
  std::ifstream file(path_of(directory, target));
  for (std::string line; std::getline(file, line);) {
    if (!line.starts_with('#')) inputs.push_back(decode_input(line));
  }
  return inputs;
}

std::string encode_input(std::string_view input) {
  std::string line;
  for (const unsigned char byte : input) {
    if (byte < 0x20 || byte >= 0x7f || byte == '%' || byte == '#') {
      line += fmt::format("%{:02x}", byte);
    } else {
      line += static_cast<char>(byte);
    }
  }
  return line;
}

std::string target_of(std::string_view program) {
  constexpr std::string_view kPrefix = "fuzz_";
  return std::string(program.substr(program.rfind(kPrefix) + kPrefix.size()));
}

void run_input(std::string_view input) {
  const std::vector<std::uint8_t> bytes(input.begin(), input.end());
  const MemoryLimit limit;
  LLVMFuzzerTestOneInput(bytes.data(), bytes.size());
}

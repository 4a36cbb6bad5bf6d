// Messages as released versions of skiff wrote them: tests/upgrade/formats/VERSION/messages.txt.
#pragma once

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <fstream>
#include <string>

#include "support/source_path.hpp"

namespace skiff::test {

// Checks that `encoded` is the recorded message `name` of cluster version 1, and returns it for
// decoding. A failure prints the line for a new sample.
inline std::string check_sample(const std::string& name, std::string_view encoded) {
  std::string line = name + " ";
  for (const char c : encoded) line += fmt::format("{:02x}", static_cast<unsigned char>(c));
  std::ifstream file(source_path("tests/upgrade/formats/1/messages.txt"));
  std::string recorded;
  while (std::getline(file, recorded) && !recorded.starts_with(name + " ")) recorded.clear();
  // Catch2 would wrap the line.
  if (recorded != line) fmt::print(stderr, "not in messages.txt: {}\n", line);
  CHECK(recorded == line);
  return std::string(encoded);
}

}  // namespace skiff::test

// Compares a function with the verdicts of a Go library, which tests/upstream/go/libraries writes.
// SKIFF_GO_VERDICTS names another directory than that of the recorded samples.
#pragma once

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <fstream>
#include <functional>

#include "skiff/lib/base/text.hpp"
#include "support/source_path.hpp"

namespace skiff::test {

inline constexpr char kRefused[] = "refused";

// The escapes are \n, \\, \xHH, and \A to \Z for the shared texts.
inline std::string unescape_recorded(std::string_view text, std::span<const std::string> shared) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '\\') {
      out += text[i];
    } else if (const char c = text[++i]; c == 'x') {
      out += static_cast<char>(16 * hex_digit(text[i + 1]) + hex_digit(text[i + 2]));
      i += 2;
    } else if (c >= 'A' && c <= 'Z') {
      out += shared[static_cast<std::size_t>(c - 'A')];
    } else {
      out += c == 'n' ? '\n' : c;
    }
  }
  return out;
}

// A verdict can start with a mark that allows a listed difference: any other answer, or kRefused.
inline void check_go_verdicts(const std::string& library,
                              const std::function<std::string(const std::string&)>& judge) {
  constexpr std::string_view kListed = "listed: ", kOrRefused = "refused or ";
  const char* other = std::getenv("SKIFF_GO_VERDICTS");  // NOLINT: before any thread
  const std::string directory = other ? other : source_path("tests/upstream/go/libraries/testdata");
  std::ifstream file(directory + "/" + library + ".txt");
  std::vector<std::string> shared;
  std::size_t inputs = 0, listed = 0;
  for (std::string line; std::getline(file, line);) {
    const std::size_t tab = line.find('\t');
    const std::string input = unescape_recorded(line.substr(0, tab), shared);
    if (tab == line.npos) {
      shared.push_back(input);
      continue;
    }
    ++inputs;
    const std::string recorded = unescape_recorded(line.substr(tab + 1), shared),
                      own = judge(input);
    const bool is_listed = recorded.starts_with(kListed),
               may_refuse = recorded.starts_with(kOrRefused);
    if (own == recorded.substr(is_listed ? kListed.size() : may_refuse ? kOrRefused.size() : 0))
      continue;
    if (is_listed || (may_refuse && own == kRefused)) {
      ++listed;
    } else {
      FAIL_CHECK(fmt::format("{}: {}\tbut got {}", library, line, own));
    }
  }
  CHECK(inputs > 0);
  if (other) WARN(fmt::format("{}: {} inputs, {} listed differences", library, inputs, listed));
}

}  // namespace skiff::test

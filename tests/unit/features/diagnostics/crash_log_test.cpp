#include "skiff/features/diagnostics/crash_log.hpp"

#include <catch2/catch_test_macros.hpp>

namespace crash_log_test {

using skiff::diagnostics::printable_lines;
using Lines = std::vector<std::string>;

TEST_CASE("the lines of a crash log are safe to print") {
  CHECK(printable_lines("").empty());
  CHECK(printable_lines("a\r\n\n \n\tb") == Lines{"a", " b"});
  CHECK(printable_lines("\x1b[1;31mred\x1b[0m \x1b]0;title\a!\x1b[3") == Lines{"red  ]0;title !"});
  CHECK(printable_lines("caf\xc3\xa9\ncaf\xe9\n") == Lines{"caf\xc3\xa9", "caf?"});
  const std::string start(299, 'x');
  CHECK(printable_lines(start + "\xc3\xa9") == Lines{start + "..."});
}

}  // namespace crash_log_test

#include "skiff/lib/base/terminal.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::terminal_test {
namespace {

TEST_CASE("control characters are escaped") {
  CHECK(escape_controls("\x1b[2J\r\a\b\x7f") == R"(^[[2J\r^G^H\u007f)");
  CHECK(escape_controls(std::string_view("a\0b", 3)) == "a^@b");
  CHECK(escape_controls("\xc2\x9b \xc2\x85") == R"(\u009b \u0085)");
  // Outside a UTF-8 sequence, these bytes are the C1 controls of an 8-bit terminal.
  CHECK(escape_controls("\x9b \xc3\xa4\x9b") == "\\u009b \xc3\xa4\\u009b");
  CHECK(escape_controls("\xe2\x1b\x9b") == "\xe2^[\\u009b");
  CHECK(escape_controls("\xc2\xc2\x9b") == "\xc2\\u009b");
}

TEST_CASE("text is not escaped") {
  for (const char* text : {"", "a\tb\n", "\u00a0\u00db\u2192\u201b\U0001f49b", "^[\\r", "\xc2"}) {
    CHECK(escape_controls(text) == text);
  }
}

}  // namespace
}  // namespace skiff::terminal_test

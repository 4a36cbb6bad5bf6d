#include "skiff/lib/base/text.hpp"

#include <catch2/catch_test_macros.hpp>
#include <vector>

namespace text_test {

using namespace skiff;

TEST_CASE("case conversion affects only ASCII letters") {
  CHECK(lower("Ab-Z0[`{\xC3\x84") == "ab-z0[`{\xC3\x84");
  CHECK(upper("Ab-z0[`{\xC3\xA4") == "AB-Z0[`{\xC3\xA4");
  CHECK(iequals("Content-TYPE", "content-type"));
  CHECK_FALSE(iequals("a", "ab"));
  CHECK_FALSE(iequals("[", "{"));
}

TEST_CASE("strings are trimmed, split and joined") {
  CHECK(trim(" \t a b\r\n") == "a b");
  CHECK(trim("--a-b-", "-") == "a-b");
  CHECK(trim("  ").empty());
  std::string_view rest = "a,,b";
  CHECK(next_token(rest, ',') == "a");
  CHECK(next_token(rest, ',').empty());
  CHECK(next_token(rest, ',') == "b");
  CHECK(rest.empty());
  CHECK(join(std::vector<std::string>{"a", "", "b"}, ", ") == "a, , b");
  CHECK(join({}, ",").empty());
  CHECK(to_hex(std::string_view("\0\x9f\xff", 3)) == "009fff");
}

TEST_CASE("base64 round trip") {
  struct Row {
    std::string_view raw;
    std::string_view standard;
    std::string_view url;
  };
  // RFC 4648 section 10, and bytes in which the alphabets differ.
  const Row rows[] = {
      {"", "", ""},
      {"f", "Zg==", "Zg"},
      {"fo", "Zm8=", "Zm8"},
      {"foo", "Zm9v", "Zm9v"},
      {"foob", "Zm9vYg==", "Zm9vYg"},
      {"fooba", "Zm9vYmE=", "Zm9vYmE"},
      {"foobar", "Zm9vYmFy", "Zm9vYmFy"},
      {"\xfb\xff\xfe", "+//+", "-__-"},
  };
  for (const Row& row : rows) {
    INFO(row.standard);
    CHECK(base64_encode(row.raw) == row.standard);
    CHECK(base64url_encode(row.raw) == row.url);
    CHECK(base64_decode(row.standard).value() == row.raw);
    CHECK(base64url_decode(row.url).value() == row.raw);
  }
}

TEST_CASE("long base64 is decoded like short base64") {
  std::string raw;
  for (int i = 0; i < 300; ++i) {
    CHECK(base64_decode(base64_encode(raw)).value() == raw);
    raw += static_cast<char>(i * 37);
  }
  const std::string text = base64_encode(raw);
  for (int byte = 0; byte < 256; ++byte) {
    INFO(byte);
    const std::size_t at = 7 + byte;
    std::string changed = text;
    changed[at] = static_cast<char>(byte);
    const auto decoded = base64_decode(changed);
    REQUIRE(decoded.has_value() == (std::isalnum(byte) || byte == '+' || byte == '/'));
    if (decoded) CHECK(base64_encode(*decoded) == changed);
  }
  CHECK(base64_decode(text.substr(0, 76) + "\n" + text.substr(76)).value() == raw);
}

// The expected results come from Go's encoding/base64.
TEST_CASE("base64 is refused where Go refuses it") {
  for (const std::string_view good : {"Zm\n9v\r\n", "\nZg=\n=\n", "Zh=="}) {
    INFO(good);
    CHECK(base64_decode(good).has_value());
  }
  struct Row {
    std::string_view text;
    int at;
  };
  const Row rows[] = {{"Z", 0},    {"Zm9vZg", 4},      {"Zg=", 3},     {"Z===", 1},
                      {"====", 0}, {"Zg=v", 2},        {"Zm 9", 2},    {"Zg==Zg==", 4},
                      {"-__-", 0}, {"not base64!", 3}, {"Zm9v!A==", 4}};
  for (const Row& row : rows) {
    INFO(row.text);
    const auto decoded = base64_decode(row.text);
    REQUIRE(decoded.has_error());
    CHECK(decoded.error().message == "illegal base64 data at input byte " + std::to_string(row.at));
  }
  for (const char* bad : {"Zg==", "Zh", "+//+", "Z", "Zm9v\n"}) {
    INFO(bad);
    CHECK(base64url_decode(bad).has_error());
  }
}

TEST_CASE("split keeps empty parts and split_nonempty drops them") {
  using Parts = std::vector<std::string_view>;
  CHECK(split("", ',') == Parts{""});
  CHECK(split(",a,,b,", ',') == Parts{"", "a", "", "b", ""});
  CHECK(split_nonempty("", ",").empty());
  CHECK(split_nonempty(",,", ",").empty());
  CHECK(split_nonempty(",a,,b,c,", ",") == Parts{"a", "b", "c"});
  CHECK(join(split_nonempty<std::string>("a \nb\nc", " \n"), "|") == "a|b|c");
}

TEST_CASE("parse_integer accepts only a complete decimal number in range") {
  CHECK(parse_integer("010") == 10);
  CHECK(parse_integer("-9223372036854775808") == INT64_MIN);
  for (const char* text : {"", "-", "+1", " 1", "1 ", "1.0", "0x1", "9223372036854775808"}) {
    CAPTURE(text);
    CHECK_FALSE(parse_integer(text).has_value());
  }
  CHECK(parse_integer<std::uint16_t>("65535") == 65535);
  CHECK_FALSE(parse_integer<std::uint16_t>("65536").has_value());
  CHECK_FALSE(parse_integer<unsigned>("-1").has_value());
}

}  // namespace text_test

// Tests parsing of --token-auth-file.
#include "skiff/program/server/access_options.hpp"

#include <catch2/catch_test_macros.hpp>

namespace token_file_test {

using namespace skiff;
using namespace skiff::server;

TEST_CASE("a token file defines users and groups") {
  const auto read = parse_token_file(
      "one,admin,,\"system:masters\"\r\n\n"
      "two,jane,17,\"dev, ops\"\n"
      "\"th\"\"ree\",joe,\n"
      ",nobody,3\n"
      "four,jim,18,qa");
  REQUIRE(read.has_value());
  REQUIRE(read->size() == 4);
  CHECK((*read)[0].token == "one");
  CHECK((*read)[0].user.groups == std::vector<std::string>{"system:masters"});
  CHECK((*read)[1].user.name == "jane");
  CHECK((*read)[1].user.uid == "17");
  CHECK((*read)[1].user.groups == std::vector<std::string>{"dev", "ops"});
  CHECK((*read)[2].token == "th\"ree");
  CHECK((*read)[2].user.name == "joe");
  CHECK((*read)[3].user.groups == std::vector<std::string>{"qa"});
}

TEST_CASE("an invalid line in a token file is reported") {
  const auto message = [](const char* text) {
    const auto read = parse_token_file(text);
    return read ? std::string() : read.error().message;
  };
  CHECK(message("one,a,1\ntwo,b") == "line 2: expected TOKEN,NAME,UID and \"GROUP,...\"");
  CHECK(message("one,a,1,\"x") == "line 1: unterminated quoted value");
}

}  // namespace token_file_test

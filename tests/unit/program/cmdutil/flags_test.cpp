#include <catch2/catch_test_macros.hpp>

#include "skiff/program/cmdutil/command_line.hpp"

namespace flags_test {

using namespace skiff;
using cmdutil::Flags;
using Words = std::vector<std::string>;

namespace {

struct Fixture {
  std::string dir = "/default";
  std::int64_t port = 6443;
  bool quiet = false;
  std::vector<std::string> disable;
  Flags flags;
  Fixture() {
    flags.add("data-dir", &dir, "DIR", "where", 'd');
    flags.add("https-port", &port, "PORT", "port", 'p');
    flags.add("quiet", &quiet, "", "less", 'q');
    flags.add("disable", &disable, "LIST", "without");
  }
};

}  // namespace

TEST_CASE("flags take their values in every usual form") {
  Fixture f;
  const std::vector<std::string> args = {"x",       "--data-dir=/d", "-p",  "7",
                                         "--quiet", "--disable",     "a,b", "--disable=c",
                                         "--",      "--not-a-flag"};
  const auto rest = f.flags.parse(args);
  REQUIRE(rest.has_value());
  CHECK(*rest == std::vector<std::string>{"x", "--not-a-flag"});
  CHECK(f.dir == "/d");
  CHECK(f.port == 7);
  CHECK(f.quiet);
  CHECK(f.disable == std::vector<std::string>{"a", "b", "c"});
}

TEST_CASE("a switch takes the spellings that Go accepts") {
  for (const char* word : {"True", "TRUE", "t", "1"}) CHECK(cmdutil::parse_bool(word).value());
  for (const char* word : {"False", "FALSE", "f", "0"}) CHECK(!cmdutil::parse_bool(word).value());
}

TEST_CASE("an invalid flag produces a one-line error") {
  struct Row {
    std::vector<std::string> args;
    std::string message;
  };
  const Row rows[] = {
      {{"--data-dri", "x"}, "unknown flag --data-dri; did you mean --data-dir?"},
      {{"--frobnicate"}, "unknown flag --frobnicate; --help lists the flags"},
      {{"--uid"}, "unknown flag --uid; --help lists the flags"},
      {{"--data-dir"}, "flag --data-dir needs a value"},
      {{"--https-port", "12x"}, "invalid value \"12x\" for --https-port: expected an integer"},
      {{"--quiet=maybe"}, "invalid value \"maybe\" for --quiet: expected true or false"},
      {{"--quiet="}, "invalid value \"\" for --quiet: expected true or false"},
      {{"-=x"}, "unknown flag -=; --help lists the flags"},
      {{"-5"}, "unknown flag -5; --help lists the flags"},
      {{"-qz"}, "unknown flag -z; --help lists the flags"},
      {{"-qd"}, "flag -qd needs a value"},
      {{"-z"}, "unknown flag -z; --help lists the flags"},
  };
  for (const Row& row : rows) {
    Fixture f;
    const auto rest = f.flags.parse(row.args);
    REQUIRE_FALSE(rest.has_value());
    CHECK(rest.error().message == row.message);
  }
}

TEST_CASE("the command line wins over the file") {
  Fixture f;
  const std::vector<std::string> args = {"--https-port", "1"};
  REQUIRE(f.flags.parse(args).has_value());
  const auto doc = api::Value::object({{"https-port", 2},
                                       {"data-dir", "/file"},
                                       {"disable", api::Value::array({"proxy", "kubelet"})}});
  REQUIRE(f.flags.load(doc, "skiff.yaml").has_value());
  CHECK(f.port == 1);
  CHECK(f.dir == "/file");
  CHECK(f.disable == std::vector<std::string>{"proxy", "kubelet"});
  const auto wrong = f.flags.load(api::Value::object({{"quite", true}}), "skiff.yaml");
  REQUIRE_FALSE(wrong.has_value());
  CHECK(wrong.error().message == "skiff.yaml: unknown flag quite; did you mean --quiet?");
}

TEST_CASE("help lists flags under their headings and merges a repeated heading") {
  bool on = false;
  Flags flags;
  flags.group("First");
  flags.add("a", &on, "", "one");
  flags.group("Second");
  flags.add("longer", &on, "", "two");
  flags.group("First");
  flags.add("bb", &on, "", "three", 'b');
  CHECK(flags.help() ==
        "First:\n"
        "      --a   one\n"
        "  -b, --bb  three\n"
        "\n"
        "Second:\n"
        "      --longer  two\n");
}

TEST_CASE("flags follow Go's syntax") {
  struct Row {
    Words args;
    std::string dir;
    bool quiet;
    Words positional;
  };
  const Row rows[] = {
      {{"--data-dir=", "x"}, "", false, {"x"}},
      {{"-d", "", ""}, "", false, {""}},
      {{"-d=a=b"}, "a=b", false, {}},
      {{"-qda=b"}, "a=b", true, {}},
      {{"-d", "=a"}, "=a", false, {}},
      {{"-d", "--quiet=true"}, "--quiet=true", false, {}},
      {{"-d", "--", "-q", "false"}, "--", true, {"false"}},
      {{"-q", "-q=false", "-da", "-db"}, "b", false, {}},
      {{"-d", "[a,b]", "[c,d]", "-", "++"}, "[a,b]", false, {"[c,d]", "-", "++"}},
      {{"-da", "--", "--", "-q=1"}, "a", false, {"--", "-q=1"}},
  };
  for (const Row& row : rows) {
    CAPTURE(row.args);
    Fixture f;
    CHECK(f.flags.parse(row.args).value() == row.positional);
    CHECK(f.dir == row.dir);
    CHECK(f.quiet == row.quiet);
  }
}

TEST_CASE("one declaration gives a flag its type, default, help and check") {
  Flags flags;
  const auto& wait =
      flags.value<Duration>("wait", 90s, "D", "(default {})", cmdutil::Between<Duration>{1s, 48h});
  const auto& mode =
      flags.value("mode", 2, "M", "(default {})", cmdutil::Choice<int>{{"a", 1}, {"b", 2}});
  const auto& ports = flags.value<std::vector<std::uint16_t>>("port", {1}, "P", "(default {})");
  CHECK(flags.help() ==
        "      --wait D  (default 90s)\n"
        "      --mode M  (default b)\n"
        "      --port P  (default 1)\n");
  REQUIRE(flags.parse(Words{"--wait=2d", "--mode=a", "--port=2,3", "--port=4"}));
  CHECK(wait == 48h);
  CHECK(mode == 1);
  CHECK(ports == std::vector<std::uint16_t>{2, 3, 4});
  CHECK(flags.settings()[0].value == "2d");
  CHECK(flags.values()[0].value == "48h");

  flags.value<int>("token", 0, "TOKEN", "");
  const auto error = [&](const char* arg) { return flags.parse(Words{arg}).error().message; };
  CHECK(error("--wait=49h").ends_with("--wait: expected a duration from 1s to 48h"));
  CHECK(error("--mode=c").ends_with("--mode: expected a or b"));
  CHECK(error("--port=1,65536") == "invalid value \"65536\" for --port: out of range");
  CHECK(error("--token=secret") == "invalid value for --token: expected an integer");
  for (const char* text : {"", "5", "-1s", "d", "1.5d", "65535d", "9999999999h"}) {
    CHECK_FALSE(cmdutil::parse_duration(text));
  }
}

TEST_CASE("a command line checks the arguments and flags of a subcommand") {
  const auto error = [](Words args) {
    cmdutil::CommandLine line("x", std::move(args));
    line.value("all", false, "", "everything");
    return line.parse_subcommand("usage\n", {{"ls", {0}, {"all"}}, {"rm", {1}}}).error().message;
  };
  CHECK(error({"--all", "ls"}).empty());
  CHECK(error({"rm", "a"}).empty());
  CHECK(error({"rm", "a", "--all"}) == "--all can only be used with ls");
  CHECK(error({"rm", "a", "b"}).starts_with("unexpected argument \"b\""));
  for (const Words& args : {Words{}, Words{"rm"}, Words{"mv"}, Words{"rm", "a", "-h"}}) {
    CHECK(error(args).starts_with("usage\n\nFlags:\n"));
  }
}

}  // namespace flags_test

#include <catch2/catch_test_macros.hpp>

#include "upstream.hpp"

namespace settings_test {

using namespace skiff;
using namespace skiff::dns;

TEST_CASE("upstream servers and stub domains") {
  const auto data = api::parse_yaml(R"(
upstreamNameservers: '["192.0.2.1", "192.0.2.2:5353", "nonsense"]'
stubDomains: '{"Corp.example": ["[fd00::1]:53"], "lab.corp.example.": ["192.0.2.3"], "x..y": ["192.0.2.4"]}'
)");
  REQUIRE(data.has_value());
  std::string problem;
  const Settings s = Settings::parse(api::MapView<std::string>(*data), &problem);
  CHECK(problem == "\"x..y\" is not a valid domain");
  REQUIRE(s.servers.size() == 2);
  CHECK(s.servers[1].port == 5353);
  const auto first = [&](const char* name) -> std::string {
    const auto* peers = s.stub_for(name_from_text(name).value());
    return peers == nullptr ? "" : peers->front().address.to_string();
  };
  CHECK(first("www.CORP.example") == "fd00::1");
  CHECK(first("corp.example") == "fd00::1");
  CHECK(first("a.lab.corp.example") == "192.0.2.3");
  CHECK(first("xcorp.example").empty());
  CHECK(first("example").empty());
}

TEST_CASE("rewrites and wildcards") {
  const auto data = api::parse_yaml(R"(
hosts: "192.0.2.1 *.lab.test\n192.0.2.2 nas.lab.test"
rewrites: |
  Git.test forge.tools.svc.cluster.local  # a comment
  *.test web.default.svc.cluster.local
  *.apps.test *.default.svc.cluster.local
  one.example *.test
)");
  REQUIRE(data.has_value());
  std::string problem;
  const Settings s = Settings::parse(api::MapView<std::string>(*data), &problem);
  CHECK(problem.starts_with("rewrites: \"one.example *.test\""));
  const auto rewritten = [&](const char* name) -> std::string {
    const auto target = s.rewrite(name_from_text(name).value());
    return target ? text_of(*target) : "";
  };
  CHECK(rewritten("git.test") == "forge.tools.svc.cluster.local.");
  CHECK(rewritten("a.git.test") == "web.default.svc.cluster.local.");
  CHECK(rewritten("db-0.db.apps.test") == "db-0.db.default.svc.cluster.local.");
  CHECK(rewritten("test").empty());
  CHECK(rewritten("one.example").empty());
  CHECK(s.host(name_from_text("nas.lab.test").value())->front().to_string() == "192.0.2.2");
  CHECK(s.host(name_from_text("a.b.lab.test").value())->front().to_string() == "192.0.2.1");
  CHECK(s.host(name_from_text("lab.test").value()) == nullptr);
}

}  // namespace settings_test

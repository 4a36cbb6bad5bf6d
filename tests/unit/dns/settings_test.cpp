#include <catch2/catch_test_macros.hpp>

#include "upstream.hpp"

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

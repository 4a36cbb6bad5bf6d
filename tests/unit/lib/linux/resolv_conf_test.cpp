#include "skiff/lib/linux/resolv_conf.hpp"

#include <catch2/catch_test_macros.hpp>

namespace resolv_conf_test {

using namespace skiff;

TEST_CASE("resolv.conf(5)") {
  const auto conf = sys::parse_resolv_conf(
      "# made by hand\n"
      "domain example.org\n"
      "nameserver 192.0.2.1\n"
      "  nameserver\t2001:db8::1  \n"
      "nameserver not-an-address\n"
      "nameserver\n"
      "search a.example b.example\n"
      "; options no\n"
      "options ndots:2 rotate\n"
      "options edns0");
  CHECK(conf.servers == std::vector<std::string>{"192.0.2.1", "2001:db8::1"});
  CHECK(conf.searches == std::vector<std::string>{"a.example", "b.example"});
  CHECK(conf.domain == "example.org");
  CHECK(conf.options == std::vector<std::string>{"ndots:2", "rotate", "edns0"});
  CHECK(sys::parse_resolv_conf("").servers.empty());
}

}  // namespace resolv_conf_test

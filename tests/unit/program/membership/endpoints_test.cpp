#include <catch2/catch_test_macros.hpp>

#include "skiff/program/membership/apiserver_endpoints.hpp"

namespace endpoints_test {

using namespace skiff::membership;

TEST_CASE("the kubernetes Service lists reachable servers on one port") {
  const std::vector<std::string> all = {"https://10.0.0.2:6443", "https://127.0.0.1:6443",
                                        "https://10.0.0.1:6443", "https://10.0.0.3:7443", "junk"};
  CHECK(usable_endpoints(all, "https://10.0.0.1:6443") ==
        std::vector<std::string>{"https://10.0.0.1:6443", "https://10.0.0.2:6443"});
  CHECK(usable_endpoints(all, "https://10.0.0.3:7443") ==
        std::vector<std::string>{"https://10.0.0.3:7443"});
  CHECK(usable_endpoints({}, "https://10.0.0.1:6443").empty());
}

}  // namespace endpoints_test

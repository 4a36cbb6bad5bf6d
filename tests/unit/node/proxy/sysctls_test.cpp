#include "sysctls.hpp"

#include <catch2/catch_test_macros.hpp>

namespace sysctls_test {

using namespace skiff;
using namespace skiff::proxy;

TEST_CASE("the conntrack table is sized as by kube-proxy") {
  Options options;
  options.conntrack_min = 131'072;
  CHECK(conntrack_entries(options, 8) == 0);
  options.conntrack_max_per_core = 32'768;
  CHECK(conntrack_entries(options, 1) == 131'072);
  CHECK(conntrack_entries(options, 8) == 262'144);
  CHECK(conntrack_entries(options, 256) == 1'048'576);

  const auto changes = [](const ConntrackLimits& current) {
    std::string out;
    for (const sys::Sysctl& s : conntrack_sysctls(current, 131'072)) {
      out += s.name.substr(s.name.rfind('_') + 1) + "=" + s.value + " ";
    }
    return out;
  };
  CHECK(changes({6144, 6144, true}) == "max=131072 buckets=32768 ");
  CHECK(changes({65'536, 65'536, true}) == "max=131072 ");
  CHECK(changes({262'144, 1024, true}).empty());
  CHECK(changes({6144, 6144, false}).empty());
}

}  // namespace sysctls_test

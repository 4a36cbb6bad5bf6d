#include "node/node_ipam_plan.hpp"

#include <catch2/catch_test_macros.hpp>
#include <set>

#include "skiff/lib/base/text.hpp"

namespace node_ipam_plan_test {

using namespace skiff;
using namespace skiff::controllers;

TEST_CASE("pod CIDRs are allocated to nodes") {
  struct Row {
    const char* cluster;
    const char* occupied;
    const char* allocations;
  };
  const Row rows[] = {
      {"10.42.0.0/22", "", "10.42.0.0/24 10.42.1.0/24 10.42.2.0/24 10.42.3.0/24 none"},
      {"10.42.0.0/22", "10.42.1.0/24", "10.42.0.0/24 10.42.2.0/24"},
      // Ranges of other sizes occupy all subnets that they overlap; those outside occupy none.
      {"10.42.0.0/22", "10.42.0.0/23 10.42.2.128/25", "10.42.3.0/24 none"},
      {"10.42.0.0/22", "10.0.0.0/8", "none"},
      {"10.42.0.0/22", "192.0.2.0/24 fd00::/64 ::/0", "10.42.0.0/24"},
      {"10.0.0.0/8", "10.0.0.0/16 10.1.0.7/32", "10.1.1.0/24"},
      // A small cluster CIDR is one node's range.
      {"10.42.0.128/25", "", "10.42.0.128/25 none"},
      {"10.42.7.9/24", "", "10.42.7.0/24 none"},
      {"fd00:42::/112", "", "fd00:42::/112 none"},
      {"fd00:42::/56", "fd00:42::/64 10.42.0.0/24", "fd00:42:0:1::/64"},
      {"fd00::/8", "fd00::/9", "fd80::/64 fd80:0:0:1::/64"},
  };
  for (const Row& row : rows) {
    CAPTURE(row.cluster, row.occupied);
    const Prefix cluster = Prefix::parse(row.cluster).value();
    CidrAllocator allocator(cluster, static_cast<std::uint8_t>(cluster.address.v6 ? 64 : 24));
    std::set<std::optional<Prefix>> taken;
    for (const std::string_view range : split_nonempty(row.occupied, " "))
      taken.insert(allocator.block_of(Prefix::parse(range).value()));
    for (const std::string_view expected : split_nonempty(row.allocations, " ")) {
      const auto subnet =
          allocator.next_free([&](const Prefix& block) { return taken.contains(block); });
      CHECK((subnet ? subnet->to_string() : "none") == expected);
      taken.insert(subnet);
    }
  }
}

TEST_CASE("a released pod CIDR is reused last") {
  CidrAllocator allocator(Prefix::parse("10.42.0.0/23").value(), 24);
  for (const char* expected : {"10.42.0.0/24", "10.42.1.0/24", "10.42.0.0/24"}) {
    const auto subnet = allocator.next_free([](const Prefix&) { return false; });
    CHECK(subnet.value_or(Prefix()).to_string() == expected);
  }
}

}  // namespace node_ipam_plan_test

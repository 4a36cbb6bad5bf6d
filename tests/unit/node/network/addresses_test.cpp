#include "addresses.hpp"

#include <catch2/catch_test_macros.hpp>

namespace addresses_test {

using namespace skiff;
using namespace skiff::network;
using netlink::IpAddress;
using netlink::Prefix;

namespace {
AddressPool pool_of(std::string_view prefix) {
  return *AddressPool::create(*Prefix::parse(prefix));
}
std::string next(AddressPool& pool) {
  const auto a = pool.allocate();
  return a ? a->to_string() : "none";
}
}  // namespace

TEST_CASE("a released address is reused last") {
  auto pool = pool_of("10.42.0.0/29");
  CHECK(pool.gateway().to_string() == "10.42.0.1");
  CHECK(next(pool) == "10.42.0.2");
  CHECK(next(pool) == "10.42.0.3");
  pool.deallocate(*IpAddress::parse("10.42.0.2"));
  CHECK(next(pool) == "10.42.0.4");
  CHECK(next(pool) == "10.42.0.5");
  CHECK(next(pool) == "10.42.0.6");
  CHECK(next(pool) == "10.42.0.2");
  CHECK(next(pool) == "none");
  CHECK(pool.allocate().error().code == Code::unavailable);
}

TEST_CASE("a prefix need not be written as its network") {
  auto pool = pool_of("10.42.7.9/24");
  CHECK(pool.gateway().to_string() == "10.42.7.1");
  CHECK(next(pool) == "10.42.7.2");
}

TEST_CASE("IPv6 ranges have no broadcast address and may be huge") {
  auto small = pool_of("fd00:42::8/126");
  CHECK(small.gateway().to_string() == "fd00:42::9");
  CHECK(next(small) == "fd00:42::a");
  CHECK(next(small) == "fd00:42::b");
  CHECK(next(small) == "none");
  auto large = pool_of("fd00:42::/64");
  CHECK(large.gateway().to_string() == "fd00:42::1");
  CHECK(next(large) == "fd00:42::2");
}

TEST_CASE("an address in use is not allocated") {
  auto pool = pool_of("10.42.0.0/29");
  CHECK(pool.reserve(*IpAddress::parse("10.42.0.2")));
  CHECK_FALSE(pool.reserve(*IpAddress::parse("10.42.0.2")));
  CHECK(next(pool) == "10.42.0.3");
}

TEST_CASE("unusable pod CIDRs are refused") {
  for (const char* bad : {"10.42.0.0/31", "10.42.0.0/32", "10.0.0.0/7", "fd00::/127"}) {
    CAPTURE(bad);
    CHECK(AddressPool::create(*Prefix::parse(bad)).error().code == Code::invalid);
  }
}

TEST_CASE("interface names fit the limit, and aliases identify the pod") {
  const std::string id = "7c9e6679-7425-40de-944b-e07fc1f90ae7";
  CHECK(host_interface(id).size() == 15);
  CHECK(host_interface(id) == host_interface(id));
  CHECK(host_interface(id) != host_interface(id + "x"));
  const auto owner = owner_of(alias_of({{*IpAddress::parse("10.42.0.9")}, id, 0}));
  REQUIRE(owner.has_value());
  CHECK(owner->sandbox_id == id);
  REQUIRE(owner->addresses.size() == 1);
  CHECK(owner->addresses.front().to_string() == "10.42.0.9");
  const VethOwner two{{*IpAddress::parse("10.42.0.9"), *IpAddress::parse("fd00:42::9")}, id, 0};
  CHECK(owner_of(alias_of(two))->addresses == two.addresses);
  for (const char* other :
       {"", "eth", "skiff ", "skiff 10.42.0.9", "skiff 10.42.0.9 ", "skiff x y"}) {
    CAPTURE(other);
    CHECK_FALSE(owner_of(other).has_value());
  }
}

}  // namespace addresses_test

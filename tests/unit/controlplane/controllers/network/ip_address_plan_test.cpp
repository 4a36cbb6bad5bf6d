#include "network/ip_address_plan.hpp"

#include <catch2/catch_test_macros.hpp>

namespace ip_address_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

Ptr<ServiceCIDR> range(std::string name, std::vector<std::string> cidrs) {
  Value list = Value::array();
  for (std::string& c : cidrs) list.push_back(std::move(c));
  Value out = Value::object({{"metadata", Value::object({{"name", name}, {"uid", name}})}});
  out.set("spec", Value::object({{"cidrs", std::move(list)}}));
  return Ptr<ServiceCIDR>(api::Object::make(out));
}

}  // namespace

TEST_CASE("a ServiceCIDR is deleted once no address depends on it") {
  Value meta = Value::object({{"name", "web"}, {"namespace", "default"}});
  const auto service = api::Object::make(Value::object({{"metadata", std::move(meta)}}));
  const auto address = Ptr<IPAddress>(
      api::Object::make(make_ip_address("10.2.0.7", corev1::Service(service->root())).release()));
  CHECK(service_of(*address) == api::NamespacedName{"default", "web"});
  const Ptr<ServiceCIDR> first = range("first", {"10.1.0.0/16"});
  const Ptr<ServiceCIDR> small = range("small", {"10.2.0.0/24", "fd00::/112"});
  const Ptr<ServiceCIDR> large = range("large", {"10.2.0.0/16", "fd00::/108"});
  const std::vector<Ptr<IPAddress>> addresses = {address};
  struct Row {
    Ptr<ServiceCIDR> deleted;
    std::vector<Ptr<ServiceCIDR>> ranges;
    bool allowed;
  };
  const std::vector<Row> rows = {
      {first, {first, small}, true},   // nothing in it
      {small, {first, small}, false},  // the address would be lost
      {small, {small, large}, true},   // fully covered
      {large, {small, large}, true},   // the address is in the other, too
      {small, {small, range("broadcast", {"10.2.0.0/29"})}, false},
      {small, {small, range("next", {"10.2.0.0/28"})}, true},
  };
  for (const Row& row : rows) {
    CAPTURE(row.deleted->name(), row.ranges.front()->name());
    CHECK(can_delete(*row.deleted, row.ranges, addresses) == row.allowed);
  }
}

}  // namespace ip_address_plan_test

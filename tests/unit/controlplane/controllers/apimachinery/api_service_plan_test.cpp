#include "apimachinery/api_service_plan.hpp"

#include <catch2/catch_test_macros.hpp>

namespace api_service_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

Value yaml(std::string_view text) { return api::parse_yaml(text).value(); }

}  // namespace

TEST_CASE("an APIService exists as long as a CRD serves its group version") {
  const Value desired = custom_api_service("v1beta1.example.com").release();
  CHECK(desired["spec"]["group"].as_string() == "example.com");
  CHECK(desired["spec"]["version"].as_string() == "v1beta1");
  Value other = desired;
  other.member("spec").set("versionPriority", 7);
  Value taken_over = other;
  taken_over.member("metadata").erase("labels");
  struct Row {
    const Value* present;
    bool served;
    Registration plan;
  };
  const Row rows[] = {
      {nullptr, true, Registration::create},     {nullptr, false, Registration::leave},
      {&desired, true, Registration::leave},     {&other, true, Registration::update},
      {&desired, false, Registration::remove},   {&taken_over, true, Registration::leave},
      {&taken_over, false, Registration::leave},
  };
  for (const Row& row : rows)
    CHECK(plan_registration(api::view_or_null<APIService>(row.present), APIService(desired),
                            row.served) == row.plan);
}

TEST_CASE("reasons why an APIService is unavailable") {
  const Value local = yaml("{spec: {group: apps, version: v1}}");
  const Value remote = yaml(
      "{spec: {group: example.com, version: v1, service: {namespace: a, name: s, port: 443}}}");
  const Value service = yaml("{spec: {type: ClusterIP, ports: [{name: https, port: 443}]}}");
  const Value other_port = yaml("{spec: {type: ClusterIP, ports: [{name: https, port: 80}]}}");
  const Value external_name = yaml("{spec: {type: ExternalName, externalName: api.example.com}}");
  const auto slice = [](std::string_view ready, std::string_view port) {
    std::string text = "{ports: [{name: https, port: 8443}], endpoints: [{addresses: [10.0.0.1], ";
    text += "conditions: {ready: " + std::string(ready) + "}}]}";
    Value doc = yaml(text);
    doc.member("ports").mutable_items().front().set("name", port);
    return Ptr<api::discoveryv1::EndpointSlice>(api::Object::make(doc));
  };
  using Slices = std::vector<Ptr<api::discoveryv1::EndpointSlice>>;
  struct Row {
    const Value* api_service;
    const Value* service;
    Slices slices;
    std::string_view reason;
    std::string_view endpoint;
  };
  const Row rows[] = {
      {&local, nullptr, {}, "Local", ""},
      {&remote, nullptr, {}, "ServiceNotFound", ""},
      {&remote, &other_port, {}, "ServicePortError", ""},
      {&remote, &service, {}, "EndpointsNotFound", ""},
      {&remote, &service, Slices{slice("false", "https")}, "MissingEndpoints", ""},
      {&remote, &service, Slices{slice("true", "metrics")}, "MissingEndpoints", ""},
      {&remote, &service, Slices{slice("true", "https")}, "Passed", "10.0.0.1:8443"},
      {&remote, &external_name, {}, "Passed", "api.example.com:443"},
  };
  for (const Row& row : rows) {
    const Availability availability = plan_availability(
        APIService(*row.api_service), api::view_or_null<corev1::Service>(row.service), row.slices);
    CHECK(availability.reason == row.reason);
    CHECK((availability.endpoints.empty() ? "" : availability.endpoints.front()) == row.endpoint);
    const bool good = !row.endpoint.empty() || row.reason == "Local";
    CHECK(availability.available == good);
  }
  CHECK(probe_url(APIService(remote), "[fd00::1]:443") ==
        "https://[fd00::1]:443/apis/example.com/v1");
}

}  // namespace api_service_plan_test

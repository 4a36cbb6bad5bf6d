#include "skiff/network/explain.hpp"

#include <catch2/catch_test_macros.hpp>

using namespace skiff;
using namespace skiff::network;

namespace {

api::ObjectPtr object(std::string_view yaml) {
  auto value = api::parse_yaml(yaml);
  REQUIRE(value.has_value());
  return api::Object::make(std::move(*value));
}

}  // namespace

TEST_CASE("a denied connection names the responsible policies") {
  const auto front = object(
      "{metadata: {name: front, namespace: shop, labels: {app: front}}, status: {podIP: "
      "10.42.0.2}}");
  const auto queue = object(
      "{metadata: {name: queue, namespace: shop, labels: {app: queue}}, status: {podIP: "
      "10.42.0.3}, "
      "spec: {containers: [{ports: [{name: http, containerPort: 8080}]}]}}");
  const std::vector<api::ObjectPtr> policies = {
      object("{metadata: {name: nothing, namespace: shop}, "
             "spec: {podSelector: {}, policyTypes: [Ingress, Egress]}}"),
      object(
          "{metadata: {name: queue, namespace: shop}, spec: {podSelector: {matchLabels: {app: "
          "queue}}, ingress: [{from: [{podSelector: {matchLabels: {app: front}}}], ports: [{port: "
          "http}]}]}}"),
      object("{metadata: {name: front, namespace: shop}, spec: {podSelector: {matchLabels: {app: "
             "front}}, policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 10.42.0.0/24}}]}]}}"),
  };
  const api::Value none;
  const NamespaceLabels labels_of = [&](const std::string&) -> const api::Value& { return none; };
  const auto reason = [&](const api::ObjectPtr& from, const api::ObjectPtr& to,
                          std::uint16_t port) {
    return denial_reason({from.get(), to.get(), port}, policies, labels_of);
  };
  CHECK(reason(front, queue, 8080).empty());
  CHECK(reason(front, queue, 80).find("shop/nothing, shop/queue") != std::string::npos);
  CHECK(reason(queue, front, 8080).starts_with("egress from shop/queue is limited"));
  CHECK(reason(nullptr, queue, 8080).starts_with("ingress to shop/queue is limited"));
}

#include "skiff/node/network/explain.hpp"

#include <catch2/catch_test_macros.hpp>

namespace explain_test {

using namespace skiff;
using namespace skiff::network;
using api::networkingv1::NetworkPolicy;

namespace {

template <class T = api::corev1::Pod>
api::Ptr<T> object(std::string_view yaml) {
  auto value = api::parse_yaml(yaml);
  REQUIRE(value.has_value());
  return api::Ptr<T>(api::Object::make(std::move(*value)));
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
  const std::vector<api::Ptr<NetworkPolicy>> policies = {
      object<NetworkPolicy>("{metadata: {name: nothing, namespace: shop}, "
                            "spec: {podSelector: {}, policyTypes: [Ingress, Egress]}}"),
      object<NetworkPolicy>(
          "{metadata: {name: queue, namespace: shop}, spec: {podSelector: {matchLabels: {app: "
          "queue}}, ingress: [{from: [{podSelector: {matchLabels: {app: front}}}], ports: [{port: "
          "http}]}]}}"),
      object<NetworkPolicy>(
          "{metadata: {name: front, namespace: shop}, spec: {podSelector: {matchLabels: {app: "
          "front}}, policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 10.42.0.0/24}}]}]}}"),
  };

  const NamespaceLabels labels_of = [](const std::string&) {
    return api::absent<api::MapView<std::string>>();
  };
  const auto reason = [&](const api::Ptr<api::corev1::Pod>& from,
                          const api::Ptr<api::corev1::Pod>& to, std::uint16_t port) {
    return denial_reason({from, to, port}, policies, labels_of);
  };
  CHECK(reason(front, queue, 8080).empty());
  CHECK(reason(front, queue, 80).find("shop/nothing, shop/queue") != std::string::npos);
  CHECK(reason(queue, front, 8080).starts_with("egress from shop/queue is limited"));
  CHECK(reason(nullptr, queue, 8080).starts_with("ingress to shop/queue is limited"));
}

}  // namespace explain_test

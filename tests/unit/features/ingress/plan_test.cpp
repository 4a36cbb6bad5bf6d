#include "config/plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "config/gateway_plan.hpp"
#include "planned.hpp"
#include "skiff/features/ingress/support.hpp"

namespace plan_test {

using namespace skiff;
using namespace skiff::ingress;
using api::Object;
using api::discoveryv1::EndpointSlice;

namespace {

template <class T = networkingv1::Ingress>
Ptr<T> object(std::string_view yaml) {
  auto value = api::parse_yaml(yaml);
  REQUIRE(value.has_value());
  return Ptr<T>(Object::make(std::move(*value)));
}

}  // namespace

TEST_CASE("rules become routes") {
  const auto ingress = object(R"(
metadata: {name: web, namespace: default}
spec:
  defaultBackend: {service: {name: rest, port: {name: http}}}
  tls: [{hosts: [shop.example], secretName: shop-tls}, {hosts: [other.example]}]
  rules:
  - host: shop.example
    http:
      paths:
      - {path: /cart, pathType: Exact, backend: {service: {name: cart, port: {number: 8080}}}}
      - {path: /, pathType: Prefix, backend: {service: {name: shop, port: {name: web}}}}
)");
  const auto routes = planned({ingress}, {8080, 8443}).routes;
  REQUIRE(routes.size() == 4);
  CHECK(routes[0].exact);
  CHECK(routes[0].host == "shop.example");
  CHECK(routes[0].ports == std::vector<std::uint16_t>{8080, 8443});
  CHECK(routes[0].backends.front().pool == "default/cart:8080");
  CHECK(routes[1].backends.front().pool == "default/shop:web");
  CHECK(!routes[1].exact);
  CHECK(routes[2].host == "shop.example");
  CHECK(routes[3].is_default_backend);
  CHECK(routes[3].backends.front().pool == "default/rest:http");
  const auto certificates = certificates_of(*ingress);
  REQUIRE(certificates.size() == 1);
  CHECK(certificates[0].secret.name == "shop-tls");
  CHECK(certificates[0].hosts == std::vector<std::string>{"shop.example"});
}

TEST_CASE("common rewrite-target annotations") {
  const auto ingress = object(R"(
metadata:
  {name: web, namespace: default, annotations: {nginx.ingress.kubernetes.io/rewrite-target: /$2}}
spec:
  rules:
  - http:
      paths:
      - path: /api(/|$)(.*)
        pathType: ImplementationSpecific
        backend: {service: {name: api, port: {number: 80}}}
)");
  const auto routes = planned({ingress}, {}).routes;
  REQUIRE(routes.size() == 1);
  CHECK(routes[0].pattern);
  CHECK(routes[0].rewrite_template == "/$2");
}

TEST_CASE("only the budget of the namespace limits the paths of an Ingress with a rewrite-target") {
  const auto plan_with = [](std::size_t target_bytes) {
    std::string paths;
    for (int i = 0; i < 1200; ++i)
      paths += fmt::format("{{path: /p{}, backend: {{service: {{name: a}}}}}},", i);
    return planned({object("{metadata: {name: web, namespace: default, annotations: "
                           "{nginx.ingress.kubernetes.io/rewrite-target: /" +
                           std::string(target_bytes, 'a') + "}}, spec: {rules: [{http: {paths: [" +
                           paths + "]}}]}}")},
                   {});
  };
  const IngressPlan small = plan_with(1);
  CHECK(small.routes.size() >= 1200);
  CHECK(std::ranges::none_of(small.routes, &Route::refused));
  CHECK(plan_with(4000).dropped.size() == 1);
}

TEST_CASE("a backend pool contains the usable endpoints") {
  const auto service =
      object<corev1::Service>("spec: {ports: [{name: http, port: 80}, {name: admin, port: 81}]}");
  const std::vector<Ptr<EndpointSlice>> slices = {
      object<EndpointSlice>(R"(
ports: [{name: http, port: 8080}, {name: admin, port: 8081}]
endpoints:
- {addresses: [10.42.0.5], conditions: {ready: true}}
- {addresses: [10.42.0.6], conditions: {ready: false, serving: true, terminating: true}}
- {addresses: [10.42.0.7], conditions: {ready: false, serving: false}}
)"),
      object<EndpointSlice>(
          "{ports: [{name: http, port: 8080}], endpoints: [{addresses: ['fd00::5']}]}"),
  };
  using List = std::vector<std::string>;
  const auto pool = [&](std::string port) {
    return endpoints_of({{"default", "web"}, std::move(port)}, *service, slices);
  };
  CHECK(pool("80") == List{"10.42.0.5:8080", "[fd00::5]:8080"});
  CHECK(pool("http") == List{"10.42.0.5:8080", "[fd00::5]:8080"});
  CHECK(pool("admin") == List{"10.42.0.5:8081"});
  CHECK(pool("82").empty());
  const PoolSource source = PoolSource::parse("default/web:http");
  CHECK(source.service == api::NamespacedName{"default", "web"});
  CHECK(source.port == "http");
}

TEST_CASE("skiff serves its own and unclaimed Ingress classes") {
  const auto controller_of = [](const std::string& name) -> std::string {
    if (name == "skiff" || name == "mine") return kIngressController;
    return name == "nginx" ? "k8s.io/ingress-nginx" : "";
  };
  const auto ours = [&](const char* yaml) {
    return is_builtin_ingress(*object(yaml), controller_of);
  };
  CHECK(ours("spec: {ingressClassName: skiff}"));
  CHECK(ours("spec: {ingressClassName: mine}"));
  CHECK(ours("spec: {ingressClassName: traefik}"));
  CHECK(!ours("spec: {ingressClassName: nginx}"));
  CHECK(!ours("spec: {ingressClassName: haproxy}"));
  CHECK(!ours("spec: {}"));
  CHECK(ours("metadata: {annotations: {kubernetes.io/ingress.class: traefik}}"));
}

TEST_CASE("a route's timeout of zero is the longest one") {
  const auto milliseconds = [](const std::string& timeouts) {
    const auto route =
        object<GatewayRoute>("{kind: HTTPRoute, spec: {rules: [{timeouts: " + timeouts + "}]}}");
    return routes_of(*route, {"a"}, [](auto) { return BackendTarget(); }).at(0).timeout;
  };
  constexpr auto kMaxTimeout = std::numeric_limits<std::uint32_t>::max();
  CHECK(milliseconds("{}") == 0);  // the proxy's default
  CHECK(milliseconds("{request: 2s, backendRequest: 1s}") == 1000);
  CHECK(milliseconds("{request: 2s, backendRequest: 0s}") == 2000);
  CHECK(milliseconds("{request: 0s}") == kMaxTimeout);
  CHECK(milliseconds("{backendRequest: 0s}") == kMaxTimeout);
  CHECK(milliseconds("{request: 99999h}") == kMaxTimeout);
}

}  // namespace plan_test

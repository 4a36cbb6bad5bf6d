#include <catch2/catch_test_macros.hpp>

#include "config/gateway_plan.hpp"
#include "policy/cors.hpp"
#include "routing/router.hpp"
#include "server/gateway_status.hpp"
#include "skiff/lib/base/memory.hpp"
#include "support/loop.hpp"

namespace gateway_test {

using namespace skiff;
using namespace skiff::ingress;

namespace {

template <class T>
Ptr<T> gateway_object(const std::string& kind, const std::string& ns, const std::string& name,
                      const std::string& spec) {
  auto value =
      api::parse_yaml("{kind: " + kind + ", metadata: {namespace: " + ns + ", name: " + name +
                      ", uid: " + ns + name + "}, spec: {" + spec + "}}");
  REQUIRE(value.has_value());
  return Ptr<T>(api::Object::make(std::move(*value)));
}

Task<void> store_plan(GatewayInputs inputs, GatewayPlan* out) {
  *out = co_await plan_gateways(std::move(inputs), WebPorts());
}

std::string reason_of(const Conditions& conditions, std::string_view type) {
  const auto found = std::ranges::find(conditions, type, &Condition::type);
  return found == conditions.end() ? "" : found->reason;
}

// The objects of a cluster, in which every Service exists. Gateways are named "g".
struct GatewayCluster {
  GatewayCluster() {
    inputs.classes = {gateway_object<gatewayv1::GatewayClass>("GatewayClass", "x", "skiff",
                                                              "controllerName: skiff.io/gateway")};
    inputs.find_namespace = [](const std::string&) { return nullptr; };
    inputs.find_service = [](const NamespacedName& key) {
      return gateway_object<corev1::Service>("Service", key.ns, key.name,
                                             "ports: [{name: a, port: 80}, {name: b, port: 81}]");
    };
  }

  // Creates the namespace's Gateway, or replaces its spec.
  void gateway(const std::string& ns, const std::string& spec) {
    const auto object =
        gateway_object<gatewayv1::Gateway>("Gateway", ns, "g", "gatewayClassName: skiff, " + spec);
    for (auto& old : inputs.gateways) {
      if (old->ns() == ns) return set_status(old, old->status().json(), object);
    }
    inputs.gateways.push_back(object);
  }
  void listen(const std::string& ns, const std::string& host, const std::string& more = "") {
    const std::string hostname = host.empty() ? "" : ", hostname: '" + host + "'";
    gateway(ns, "listeners: [{name: l, protocol: HTTP, port: 80" + hostname + "}]" + more);
  }
  void route(const std::string& ns, const std::string& name, const std::string& spec,
             const std::string& kind = "HTTPRoute") {
    inputs.routes.push_back(gateway_object<GatewayRoute>(kind, ns, name, spec));
  }
  void policy(const std::string& name, const std::string& section, const std::string& more = "") {
    inputs.backend_policies.push_back(gateway_object<gatewayv1::BackendTLSPolicy>(
        "BackendTLSPolicy", "a", name,
        "targetRefs: [{name: web" + section + "}], validation: {hostname: " + name +
            ", caCertificateRefs: [{name: " + name + "}]" + more + "}"));
  }

  // Runs the controller, stores the Gateways' statuses, and then plans as a node does.
  void sync() {
    GatewayInputs controller = inputs;
    controller.allocates_ports = true;
    controller.ca_error = [](const NamespacedName& key) { return key.name == "bad" ? "bad" : ""; };
    results = plan_of(controller).results;
    for (auto& gateway : inputs.gateways) {
      const auto status = listeners_status(*gateway, results.gateways.at(gateway->key()), {});
      set_status(gateway, status.json(), gateway);
    }
    node = plan_of(inputs);
  }
  const GatewayResult& result(const std::string& ns) const {
    return results.gateways.at({ns, "g"});
  }

  // The route that a node chooses, after the transfer to the proxy.
  std::string served(std::uint16_t port, const std::string& host, const std::string& path) const {
    std::vector<Route> routes;
    for (const Route& r : node.routes)
      routes.push_back(api::decode_record<Route>(api::encode_record(r)).value());
    std::vector<GatewayListener> listeners;
    for (const auto& l : node.listeners)
      listeners.push_back(api::decode_record<GatewayListener>(api::encode_record(l)).value());
    CHECK((routes == node.routes && listeners == node.listeners));
    const Router router(std::move(routes), std::move(listeners));
    http::Request request;
    request.path = path;
    request.headers.add("Host", host);
    const Route* found = router.find(port, request);
    return found == nullptr ? "" : found->name;
  }

  static GatewayPlan plan_of(const GatewayInputs& inputs) {
    test::Loop loop;
    test::Tasks tasks(loop);
    GatewayPlan plan;
    tasks.group.spawn("plan", store_plan(inputs, &plan));
    loop.run();
    return plan;
  }
  static void set_status(Ptr<gatewayv1::Gateway>& into, Value status, Ptr<gatewayv1::Gateway> of) {
    Value object = of->json();
    object.set("status", std::move(status));
    into = Ptr<gatewayv1::Gateway>(api::Object::make(object));
  }

  GatewayInputs inputs;
  GatewayResults results;
  GatewayPlan node;
};

const std::string kToWeb =
    "parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}]}]";
const std::string kToLogin =
    "parentRefs: [{name: g}], rules: [{matches: [{path: {value: /login}}]}]";

}  // namespace

TEST_CASE("a Gateway never gets the requests of another Gateway") {
  const std::vector<std::string> covering = {"", "*.example", "*.shop.example", "a.shop.example"};
  for (const std::string& owner : covering) {
    for (const std::string& other : covering) {
      for (const bool other_is_older : {false, true}) {
        INFO(owner << ", " << other << ", " << other_is_older);
        GatewayCluster c;
        if (other_is_older) c.gateway("b", "listeners: [{name: l, protocol: HTTP, port: 81}]");
        c.listen("a", owner);
        c.route("a", "shop", kToWeb);
        c.sync();
        c.listen("b", other);
        c.route("b", "login", kToLogin);
        c.node = GatewayCluster::plan_of(c.inputs);  // before the controller has seen it
        CHECK(c.served(80, "a.shop.example", "/login") == "httproute/a/shop");
        c.sync();
        c.listen("a", owner, ", allowedListeners: {}");
        c.sync();
        CHECK(c.served(80, "a.shop.example", "/login") == "httproute/a/shop");
        CHECK(c.result("a").on_nodes);
        CHECK(c.result("a").own_ports.empty());
        CHECK(!c.result("b").on_nodes);
        const std::uint16_t own = c.result("b").own_ports.at(80);
        CHECK(c.served(own, "a.shop.example", "/login") == "httproute/b/login");
        CHECK(c.served(own, "a.shop.example", "/").empty());
      }
    }
  }
}

TEST_CASE("Gateways with distinct hostnames share the nodes' port") {
  GatewayCluster c;
  c.listen("a", "*.shop.example");
  c.listen("b", "shop.example");
  c.listen("c", "*.myshop.example");
  for (const char* ns : {"a", "b", "c"}) c.route(ns, "r", kToWeb);
  c.sync();
  CHECK(c.node.ports == std::map<std::uint16_t, bool>{{80, false}});
  CHECK(c.served(80, "x.y.shop.example", "/") == "httproute/a/r");
  CHECK(c.served(80, "shop.example", "/") == "httproute/b/r");
  CHECK(c.served(80, "x.myshop.example", "/") == "httproute/c/r");
}

TEST_CASE("a Gateway keeps its own port, which no other can listen on") {
  GatewayCluster c;
  c.listen("a", "");
  c.listen("b", "");
  c.sync();
  const std::uint16_t own = c.result("b").own_ports.at(80);
  c.gateway("a", "listeners: [{name: l, protocol: HTTP, port: " + std::to_string(own) + "}]");
  c.route("a", "r", kToWeb);
  c.sync();
  CHECK(c.result("b").on_nodes);
  CHECK(c.result("b").own_ports.at(80) == own);
  CHECK(c.served(own, "any", "/").empty());
}

TEST_CASE("a namespace may have all ports for its Gateways until a smaller one needs some") {
  GatewayCluster c;
  std::string listeners;
  for (int i = 0; i < 64; ++i)
    listeners += fmt::format("{{name: l{0}, protocol: HTTP, port: {0}}},", 8000 + i);
  const auto spec = "infrastructure: {labels: {a: b}}, listeners: [" + listeners + "]";
  for (int i = 0; i < 32; ++i) {
    c.inputs.gateways.push_back(gateway_object<gatewayv1::Gateway>(
        "Gateway", "a", fmt::format("g{}", i), "gatewayClassName: skiff, " + spec));
  }
  const auto ports_of = [&](const std::string& ns) {
    std::set<std::uint16_t> numbers;
    for (const auto& [key, result] : c.results.gateways) {
      for (const auto& [port, own] : result.own_ports) {
        if (key.ns == ns) CHECK(numbers.insert(own).second);
      }
    }
    return numbers;
  };
  const auto lacks_ports = [&](const char* name) {
    return c.results.gateways.at({"a", name}).lacks_own_ports;
  };
  c.sync();
  CHECK(ports_of("a").size() == 2000);
  CHECK((!lacks_ports("g30") && lacks_ports("g31")));

  // The newest Gateways lose theirs, which are reused only when they are no longer recorded.
  c.gateway("b", spec);
  c.sync();
  const std::set<std::uint16_t> kept = ports_of("a");
  CHECK(kept.size() == 2000 - 64);
  CHECK((!lacks_ports("g29") && lacks_ports("g30")));
  CHECK(ports_of("b").empty());
  for (int i = 0; i < 2; ++i) {
    c.sync();
    CHECK(ports_of("a") == kept);
    CHECK(ports_of("b").size() == 64);
    CHECK(!c.result("b").lacks_own_ports);
    CHECK(c.node.results.gateways.at({"b", "g"}).own_ports == c.result("b").own_ports);
  }
}

TEST_CASE("a request matches only the routes of the most specific listener") {
  GatewayCluster c;
  c.gateway("a",
            "listeners: [{name: all, protocol: HTTP, port: 80},"
            " {name: shop, protocol: HTTP, port: 80, hostname: '*.example'}]");
  c.route("a", "r",
          "parentRefs: [{name: g, sectionName: all}], hostnames: [a.example, b], rules: [{}]");
  c.sync();
  CHECK(c.served(80, "b", "/") == "httproute/a/r");
  CHECK(c.served(80, "a.example", "/").empty());
}

TEST_CASE("the results for a namespace's routes are bounded, and the last one says so") {
  const MemoryMonitor memory([] { return std::size_t{16} << 20U; });  // for 256 results
  GatewayCluster c;
  c.listen("a", "");
  c.gateway("b", "listeners: [{name: l, protocol: HTTP, port: 8080}]");
  for (int i = 0; i < 1000; ++i) c.route("a", fmt::format("r{}", i), kToWeb);
  c.route("a", "last", kToWeb + ", hostnames: [kept.example]");
  c.route("b", "r", kToWeb);
  c.sync();
  CHECK(std::ranges::any_of(
      c.node.claims, [](const HostClaim& claim) { return claim.hosts.contains("kept.example"); }));
  CHECK(c.results.routes.size() == 256 + 1 + 1);
  CHECK(c.results.routes.at("httproute/a/r0").at(0).conditions.at(0).status);
  CHECK(c.results.routes.at("httproute/a/r256")
            .at(0)
            .conditions.at(0)
            .message.starts_with("The namespace has too many routes"));
  CHECK(c.results.over_budget.size() >= 1001 - 256);
  CHECK(c.results.over_budget.back().first.name() == "last");
  CHECK(c.served(8080, "b", "/") == "httproute/b/r");
}

TEST_CASE("the results for ListenerSets and BackendTLSPolicies are bounded") {
  const MemoryMonitor memory([] { return std::size_t{16} << 20U; });  // for 256 results
  GatewayCluster c;
  c.listen("a", "");
  c.route("a", "r", kToWeb);
  for (int i = 0; i < 300; ++i) {
    const std::string name = fmt::format("n{}", i);
    c.policy(name, "");
    c.inputs.listener_sets.push_back(gateway_object<gatewayv1::ListenerSet>(
        "ListenerSet", "b", name, "parentRef: {name: g, namespace: a}"));
  }
  c.sync();
  CHECK(c.results.listener_sets.size() == 256 + 1);
  CHECK(c.results.listener_sets.at({"b", "n256"})
            .conditions.at(0)
            .message.starts_with("The namespace has too many ListenerSets"));
  CHECK(c.results.over_budget.size() == 300 - 256);
  CHECK(c.results.backend_policies.size() == 256);
  CHECK(c.node.tls.at(c.node.routes.at(0).backends.at(0).tls).server_name == "n0");
}

TEST_CASE("a Gateway with settings that cannot be honored opens no port") {
  const auto reasons = [](const std::string& spec) {
    GatewayCluster c;
    c.listen("a", "", ", " + spec);
    c.route("a", "r", kToWeb);
    c.sync();
    CHECK(c.node.ports.empty());
    CHECK(!c.results.routes.at("httproute/a/r").at(0).conditions.at(0).status);
    const Conditions& conditions = c.result("a").conditions;
    return reason_of(conditions, "Accepted") + " " + reason_of(conditions, "Programmed");
  };
  CHECK(reasons("infrastructure: {parametersRef: {name: x}}") == "InvalidParameters Invalid");
  CHECK(reasons("addresses: [{type: Hostname, value: a}]") == "UnsupportedAddress Invalid");
  CHECK(reasons("addresses: [{value: 10.0.0.1}, {value: 10.0.0.2}]") ==
        "Accepted AddressNotUsable");
}

TEST_CASE("a ListenerSet needs the Gateway's consent, and loses conflicts") {
  GatewayCluster c;
  c.listen("a", "shop", ", allowedListeners: {namespaces: {from: Same}}");
  for (const char* ns : {"a", "b"}) {
    c.inputs.listener_sets.push_back(gateway_object<gatewayv1::ListenerSet>(
        "ListenerSet", ns, "s",
        "parentRef: {name: g, namespace: a}, listeners: [{name: shop, protocol: HTTP, port: 80, "
        "hostname: shop}, {name: own, protocol: HTTP, port: 80, hostname: " +
            std::string(ns) + "}]"));
    c.route(ns, "r", "parentRefs: [{kind: ListenerSet, name: s}], rules: [{}]");
  }
  c.sync();
  CHECK(c.served(80, "a", "/") == "httproute/a/r");
  CHECK(c.served(80, "b", "/").empty());
  CHECK(c.served(80, "shop", "/").empty());
  CHECK(c.result("a").listener_sets == 1);
  const auto& sets = c.results.listener_sets;
  CHECK(reason_of(sets.at({"a", "s"}).listeners[0].conditions, "Accepted") == "HostnameConflict");
  CHECK(reason_of(sets.at({"b", "s"}).conditions, "Accepted") == "NotAllowed");
}

TEST_CASE("a backend with a BackendTLSPolicy is never used without it") {
  GatewayCluster c;
  c.listen("a", "");
  c.route("a", "r",
          "parentRefs: [{name: g}], rules: [{backendRefs: [{name: web, port: 80}, {name: web, "
          "port: 81}], filters: [{type: RequestMirror, requestMirror: {backendRef: {name: web, "
          "port: 80}}}]}]");
  c.policy("whole", "");
  c.policy("later", "");
  c.policy("bad", ", sectionName: c");
  c.policy("names", ", sectionName: b", ", subjectAltNames: [{type: URI}]");
  c.sync();
  const Route& route = c.node.routes.at(0);
  CHECK(c.node.tls.at(route.backends.at(0).tls).server_name == "whole");
  CHECK(route.mirrors.at(0).tls == route.backends.at(0).tls);
  CHECK(route.backends.at(1).pool.empty());
  const auto accepted = [&](const char* name) {
    return reason_of(c.results.backend_policies.at({"a", name}).at(0).conditions, "Accepted");
  };
  CHECK(accepted("whole") == "Accepted");
  CHECK(accepted("later") == "Conflicted");
  CHECK(accepted("bad") == "NoValidCACertificate");
  CHECK(accepted("names") == "Invalid");
}

TEST_CASE("a route's status names what has no effect") {
  GatewayCluster c;
  c.listen("a", "");
  const std::string rules = "parentRefs: [{name: g}], rules: ";
  c.route("a", "fine", kToWeb);
  c.route("a", "port", rules + "[{backendRefs: [{name: web, port: 82}]}]");
  c.route("a", "retry", rules + "[{retry: {attempts: 2}}]");
  const std::string invalid = "{path: {type: RegularExpression, value: '('}}";
  c.route("a", "regex", rules + "[{}, {matches: [{}, " + invalid + "]}]");
  c.route("a", "nothing", rules + "[{matches: [" + invalid + "]}]");
  c.sync();
  const auto reason = [&](const std::string& name, const char* type) {
    return reason_of(c.results.routes.at("httproute/a/" + name).at(0).conditions, type);
  };
  CHECK(reason("fine", "PartiallyInvalid").empty());
  CHECK(reason("port", "ResolvedRefs") == "BackendNotFound");
  CHECK(reason("retry", "PartiallyInvalid") == "UnsupportedValue");
  CHECK(reason("regex", "Accepted") == "Accepted");
  CHECK(reason("regex", "PartiallyInvalid") == "UnsupportedValue");
  const std::string message =
      c.results.routes.at("httproute/a/regex").at(0).conditions.back().message;
  CHECK(message.starts_with("Dropped Rule"));
  CHECK(message.ends_with(" in spec.rules[1].matches[1]"));
  CHECK(reason("nothing", "Accepted") == "UnsupportedValue");
  CHECK(reason("nothing", "PartiallyInvalid").empty());
}

TEST_CASE("the path of a match can have escapes") {
  GatewayCluster c;
  c.listen("a", "");
  const std::string path = "parentRefs: [{name: g}], rules: [{matches: [{path: ";
  c.route("a", "space", path + "{type: Exact, value: '/a%20b'}}]}]");
  c.route("a", "latin", path + "{type: PathPrefix, value: '/caf%E9'}}]}]");
  c.sync();
  CHECK(c.served(80, "h", "/a b") == "httproute/a/space");
  CHECK(c.served(80, "h", "/a%20b").empty());  // sent as /a%2520b
  CHECK(c.served(80, "h", "/caf\xE9/menu") == "httproute/a/latin");
}

TEST_CASE("of headers whose names differ in case, the first counts") {
  GatewayCluster c;
  c.listen("a", "");
  const std::string headers = "[{name: x, value: a}, {name: X, value: b}]";
  c.route("a", "r",
          "parentRefs: [{name: g}], rules: [{matches: [{headers: " + headers +
              ", queryParams: " + headers + "}], filters: [{type: RequestHeaderModifier, " +
              "requestHeaderModifier: {set: " + headers + ", add: " + headers + "}}]}]");
  c.sync();
  const Route& route = c.node.routes.at(0);
  const Fields first{{"x", "a"}};
  CHECK(route.headers == first);
  CHECK(route.request.set == first);
  CHECK(route.request.add == first);
  CHECK(route.query.size() == 2);
}

TEST_CASE("a CORS filter allows only its origins") {
  const auto allows = [](const char* allowed, const char* origin) {
    http::Request request;
    request.headers.add("Origin", origin);
    HeaderChanges response;
    apply_cors(CorsFilter{{allowed}}, request, response);
    return !response.set.empty();
  };
  CHECK(allows("*", "https://a.example:8"));
  CHECK(allows("https://*.example", "https://a.b.example"));
  CHECK(allows("https://A.example:443", "https://a.example"));
  CHECK(!allows("https://*.example", "https://.example"));
  CHECK(!allows("https://*.example", "http://a.example"));
  CHECK(!allows("https://*.example", "https://a.example:8443"));
  CHECK(!allows("https://*.example", "https://a.example.test"));
  CHECK(!allows("https://*.example", "https://test/.example"));
}

}  // namespace gateway_test

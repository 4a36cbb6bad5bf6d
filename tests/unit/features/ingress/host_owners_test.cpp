#include "config/host_owners.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>

#include "config/gateway_plan.hpp"
#include "routing/router.hpp"
#include "support/loop.hpp"

namespace host_owners_test {

using namespace skiff;
using namespace skiff::ingress;

namespace {

const std::string kBackend = "{service: {name: web, port: {number: 80}}}";
const std::string kNginx = "nginx.ingress.kubernetes.io/";
const std::string kClientCa = kNginx + "auth-tls-secret: ca";
const std::string kSnippet = "nginx.ingress.kubernetes.io/server-snippet: x";
const std::string kAllowList = "nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/8";

std::string rule(const std::string& host, const std::string& path = "/") {
  return fmt::format(
      "rules: [{{host: '{}', http: {{paths: [{{path: '{}', pathType: Prefix, backend: {}}}]}}}}]",
      host, path, kBackend);
}

// Each object is a second newer than the previous one.
struct Objects {
  Objects() {
    inputs.classes = {make<gatewayv1::GatewayClass>("GatewayClass", "x/skiff",
                                                    "controllerName: skiff.io/gateway")};
  }

  template <class T>
  Ptr<T> make(const char* kind, const std::string& key, const std::string& spec,
              const std::string& annotations = "") {
    auto value = api::parse_yaml(fmt::format(
        "{{kind: {}, metadata: {{namespace: {}, name: {}, creationTimestamp: "
        "'2026-01-01T00:{:02}:{:02}Z', annotations: {{{}}}}}, spec: {{{}}}}}",
        kind, key.substr(0, 1), key.substr(2), seconds / 60, seconds % 60, annotations, spec));
    ++seconds;
    REQUIRE(value.has_value());
    return Ptr<T>(api::Object::make(std::move(*value)));
  }
  void ingress(const std::string& key, const std::string& spec,
               const std::string& annotations = "") {
    ingresses.push_back(make<networkingv1::Ingress>("Ingress", key, spec, annotations));
  }
  void gateway(const std::string& host) {
    inputs.gateways.push_back(
        make<gatewayv1::Gateway>("Gateway", "g/main",
                                 "gatewayClassName: skiff, listeners: [{name: l, protocol: HTTP, "
                                 "port: 80, allowedRoutes: {namespaces: {from: All}}, hostname: '" +
                                     host + "'}]"));
  }
  void route(const std::string& key, const std::string& hosts, const std::string& rules = "{}") {
    inputs.routes.push_back(make<GatewayRoute>(
        "HTTPRoute", key,
        fmt::format("parentRefs: [{{namespace: g, name: main}}], hostnames: [{}], rules: [{}]",
                    hosts, rules)));
  }

  Task<void> plan() {
    GatewayPlan all = co_await plan_gateways(inputs, WebPorts());
    IngressPlan served = co_await plan_ingresses(ingresses, all.claims, WebPorts());
    conflicts = served.conflicts.size();
    owned_hosts = served.owners.hosts.size();
    listeners = all.listeners.size();
    std::ranges::move(served.routes, std::back_inserter(all.routes));
    for (Route& one : all.routes) one = api::decode_record<Route>(api::encode_record(one)).value();
    for (auto& [host, owner] : served.owners.hosts)
      owner = api::decode_record<HostOwner>(api::encode_record(owner)).value();
    router.emplace(all.routes, all.listeners, served.owners);
  }
  // The key of the object that serves the request, or else the status.
  std::string get(const std::string& host, const std::string& path = "/") {
    test::Loop loop;
    test::Tasks tasks(loop);
    tasks.group.spawn("plan", plan());
    loop.run();
    http::Request request;
    request.path = path;
    request.headers.add("Host", host);
    const Route* found = router->find(80, request);
    if (found == nullptr) return "404";
    restricted = found->restricted;
    return found->refused ? "403" : found->name.substr(found->name.find('/') + 1);
  }

  int seconds = 1;
  GatewayInputs inputs;
  std::vector<Ptr<networkingv1::Ingress>> ingresses;
  std::optional<Router> router;
  std::size_t conflicts = 0, owned_hosts = 0, listeners = 0;
  bool restricted = false;  // the route of the last get()
};

const std::string kAppMatch = "{matches: [{path: {value: /app}}]}";

// `pattern` with the numbers from 0 to `count`, as the items of a list.
std::string numbered(const std::string& pattern, int count) {
  std::string out;
  for (int i = 0; i < count; ++i) out += fmt::format(fmt::runtime(pattern), i) + ",";
  return out;
}

constexpr int kTooManyHosts = 70'000;  // for the largest budget

}  // namespace

TEST_CASE("hosts: another namespace's Ingress neither takes nor refuses a Gateway's requests") {
  for (const std::string owned : {"shop.example", "*.example"}) {
    for (const std::string by : {"listener", "route"}) {
      for (const std::string& spec : {rule("shop.example", "/app/login"), rule("shop.example"),
                                      rule("*.example"), rule(""), "defaultBackend: " + kBackend}) {
        CAPTURE(owned, by, spec);
        Objects o;
        o.gateway(by == "listener" ? owned : "");
        o.route("v/app", by == "route" ? "'" + owned + "'" : "", kAppMatch);
        o.ingress("a/plain", spec);
        o.ingress("a/snippet", spec, kSnippet);
        CHECK(o.get("shop.example", "/app/login") == "v/app");
        CHECK(o.get("shop.example", "/other") == "404");
      }
    }
  }
}

TEST_CASE("hosts: a Gateway serves an Ingress's host only for its owner") {
  Objects o;
  o.ingress("v/shop", rule("shop.example"));
  o.gateway("*.example");
  o.route("a/app", "shop.example, free.example", kAppMatch);
  CHECK(o.get("shop.example", "/app") == "v/shop");
  CHECK(o.get("free.example", "/app") == "a/app");
  CHECK(o.conflicts == 1);
  CHECK(o.router->find_listener(80, "shop.example") == nullptr);
  o.inputs.routes.clear();
  o.route("v/app", "shop.example", kAppMatch);
  CHECK(o.get("shop.example", "/app") == "v/app");
}

TEST_CASE("hosts: routes of several namespaces share a Gateway's host") {
  Objects o;
  o.gateway("");
  o.route("v/site", "shop");
  o.route("a/app", "shop", kAppMatch);
  CHECK(o.get("shop") == "v/site");
  CHECK(o.get("shop", "/app") == "a/app");
  CHECK(o.conflicts == 0);
}

TEST_CASE("hosts: Ingresses of other namespaces add paths") {
  Objects o;
  o.ingress("v/app", rule("shop", "/app"));
  o.ingress("a/blog", rule("shop", "/app/blog"), kAllowList);
  o.ingress("b/below", rule("shop", "/app/blog/x"));
  o.ingress("b/docs", rule("shop", "/docs"));
  o.ingress("c/rest", "defaultBackend: " + kBackend);
  o.ingress("v/all", rule("*.example"));
  o.ingress("a/one", rule("one.example"));
  CHECK(o.get("shop", "/app/blog/x") == "a/blog");
  CHECK(o.get("shop", "/docs") == "b/docs");
  CHECK(o.get("shop") == "c/rest");
  CHECK(o.get("one.example") == "a/one");
  CHECK(o.conflicts == 0);
  o.ingress("b/snippet", rule("shop", "/app/x"), kSnippet);
  CHECK(o.get("shop", "/docs") == "403");
  CHECK(o.get("shop", "/app/x") == "v/app");
  CHECK(o.get("shop", "/app/blog") == "a/blog");
}

TEST_CASE("hosts: the owner keeps its paths") {
  for (const std::string& annotation :
       {kSnippet, kAllowList, kClientCa, kNginx + "use-regex: 'true'"}) {
    for (const char* path : {"/app", "/app/", "/app.*"}) {
      CAPTURE(annotation, path);
      Objects o;
      o.ingress("a/edited", rule("shop", path),
                annotation + ", skiff.io/hosts-added: 'shop=2026-02-01T00:00:00Z'");
      o.ingress("v/app", rule("shop", "/app"));
      CHECK(o.get("shop", "/app") == "v/app");
      CHECK(!o.restricted);
    }
  }
}

TEST_CASE("hosts: no path is added below a restriction") {
  for (const char* host : {"shop.example", "*.example"}) {
    for (const std::string& annotation : {kAllowList, kClientCa}) {
      CAPTURE(host, annotation);
      Objects o;
      o.ingress("v/admin", rule(host, "/admin"), annotation);
      o.ingress("a/login", rule("shop.example", "/admin/login"));
      o.ingress("a/blog", rule("shop.example", "/blog"));
      CHECK(o.get("shop.example", "/admin/login") == "v/admin");
      CHECK(o.get("shop.example", "/blog") == (annotation == kClientCa ? "404" : "a/blog"));
    }
  }
}

TEST_CASE("hosts: one other namespace can serve the sign-in path") {
  for (const std::string& urls :
       {kNginx + "auth-url: 'https://$host/oauth2/auth'",
        fmt::format(
            "{0}auth-url: 'http://proxy.o.svc/check', {0}auth-signin: 'https://$host/oauth2/start'",
            kNginx)}) {
    Objects o;
    o.ingress("v/app", rule("shop"), urls);
    o.ingress("o/proxy", rule("shop", "/oauth2"));
    o.ingress("a/verdict", rule("shop", "/oauth2/auth"));
    o.ingress("a/login", rule("shop", "/login"));
    CHECK(o.get("shop", "/oauth2/auth") == "o/proxy");
    CHECK(o.get("shop", "/login") == "v/app");
  }
}

TEST_CASE("hosts: without a host, the older route wins and refusals stay in their namespace") {
  Objects o;
  o.gateway("");
  o.route("g/app", "", kAppMatch);
  o.ingress("v/site", rule(""));
  o.ingress("a/app", rule("", "/app"));
  o.ingress("a/site", rule(""), kSnippet);
  CHECK(o.get("any", "/app") == "g/app");
  CHECK(o.get("any") == "v/site");
}

TEST_CASE("hosts: an open route never serves a restricted path") {
  Objects o;
  SECTION("with the same path") {
    o.ingress("v/open", rule("shop", "/admin"));
    o.ingress("v/closed", rule("shop", "/admin"), kAllowList);
    CHECK(o.get("shop", "/admin") == "v/closed");
  }
  SECTION("on the other port") {
    o.ingress("v/open", rule("shop"));
    o.ingress("v/closed", rule("shop", "/admin"),
              kAllowList + ", traefik.ingress.kubernetes.io/router.tls: 'true'");
    CHECK(o.get("shop", "/admin") == "403");
  }
  SECTION("of an HTTPRoute that is dropped") {
    o.gateway("");
    o.route("v/open", "shop, other");
    o.route("v/closed", "shop",
            "{filters: [{type: ExtensionRef}], matches: [{path: {type: RegularExpression, value: "
            "'/(?!public)'}}]}");
    CHECK(o.get("shop", "/admin") == "403");
    CHECK(o.get("other") == "v/open");
  }
}

TEST_CASE("hosts: an Ingress whose routes exceed the budget keeps its hosts") {
  Objects o;
  o.ingress("v/large",
            "defaultBackend: " + kBackend + ", rules: [" + numbered("{{host: h{}}}", 40'000) + "]");
  o.ingress("a/newer", rule("h7"));
  CHECK(o.get("h7") == "403");
}

TEST_CASE("hosts: an Ingress whose hosts exceed the budget claims none, and opens no path") {
  Objects o;
  o.ingress("a/older", rule("theirs"));
  o.ingress("v/exact", rule("shop"));
  o.ingress("v/wildcard", rule("*.example"));
  o.ingress("v/any", rule(""));
  o.ingress("v/large",
            "rules: [" + numbered("{{host: h{}}}", kTooManyHosts) +
                "{host: shop}, {host: a.example}, {host: theirs}]",
            kAllowList);
  o.ingress("v/small", rule("small"));
  for (const char* host : {"shop", "a.example", "h7"}) CHECK(o.get(host) == "403");
  CHECK(o.get("theirs") == "a/older");
  CHECK(o.get("small") == "v/small");
  CHECK(o.owned_hosts == 4);
}

TEST_CASE("hosts: those of routes and listeners are charged to their namespace") {
  Objects o;
  o.gateway("");
  o.route("v/first", "first");
  o.route("v/large", numbered("h{}", kTooManyHosts));
  o.inputs.gateways.push_back(o.make<gatewayv1::Gateway>(
      "Gateway", "v/large",
      "gatewayClassName: skiff, listeners: [" +
          numbered("{{name: l{0}, protocol: HTTP, port: 81, hostname: h{0}}}", 9000) + "]"));
  CHECK(o.get("first") == "v/first");
  CHECK(o.owned_hosts == 1);
  CHECK(o.listeners == 1);
}

TEST_CASE("hosts: the owner's certificate precedes those of other namespaces") {
  using Names = std::vector<std::string>;
  HostOwners owners;
  owners.claim("shop.example", {"v", ""});
  owners.claim("routed.example", {"v2", "g"});
  owners.claim("bare", {"v", ""});
  Names foreign{"bare", "shop.example", "*.example"}, wildcard{"*.example"}, fallback{""};
  assign_certificates(owners,
                      {{{"a", ""}, &foreign}, {{"v", ""}, &wildcard}, {{"g", "g"}, &fallback}});
  CHECK(foreign == Names{"bare", "*.example"});
  CHECK(wildcard == Names{"*.example", "shop.example"});
  CHECK(fallback == Names{"", "routed.example"});
}

}  // namespace host_owners_test

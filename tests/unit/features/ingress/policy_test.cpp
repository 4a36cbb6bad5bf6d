#include <catch2/catch_test_macros.hpp>
#include <future>

#include "config/plan.hpp"
#include "planned.hpp"
#include "policy/rate_limiter.hpp"
#include "routing/shared_thread.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace policy_test {

using namespace skiff;
using namespace skiff::ingress;

namespace {

// Annotation names are given without their prefix.
Ptr<networkingv1::Ingress> annotated_ingress(const std::string& ns, const std::string& host,
                                             const std::string& path, const Fields& annotations) {
  Value rule = *api::parse_yaml(
      "http: {paths: [{pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}");
  rule.set("host", host);
  rule.member("http").member("paths").mutable_items().front().set("path", path);
  Value root;
  root.member("spec").member("rules").push_back(std::move(rule));
  Value& metadata = root.member("metadata");
  metadata.set("namespace", ns);
  metadata.set("name", std::to_string(annotations.size()) + path);
  for (const auto& [name, value] : annotations) {
    metadata.member("annotations").set(std::string(nginx::kPrefix) + name, value);
  }
  return Ptr<networkingv1::Ingress>(api::Object::make(root));
}

}  // namespace

TEST_CASE("a client cannot choose the authentication server") {
  const auto refused = [](const std::string& host, const std::string& url) {
    const auto ingress = annotated_ingress("a", host, "/", {{"auth-url", url}});
    return unsupported_in_ingress(*ingress).refuses();
  };
  CHECK(!refused("shop.example", "https://$host/oauth2/auth"));
  CHECK(!refused("", "http://[2001:db8::1]:8080?uri=$escaped_request_uri"));
  for (const char* host : {"", "*.example"}) CHECK(refused(host, "https://$host/oauth2/auth"));
  for (const char* url :
       {"http://auth$request_uri", "http://$host.example/", "$scheme://auth/", "http://user@auth/",
        "http://auth:0/", "http://[fe80::1%eth0]/", "auth"}) {
    CAPTURE(url);
    CHECK(refused("shop.example", url));
  }
  const auto ingress =
      annotated_ingress("a", "shop.example", "/", {{"auth-url", "https://$host/"}});
  CHECK(planned({ingress}, {}).routes.at(0).auth_pool == "a/@shop.example:443");
}

TEST_CASE("canaries and regular expressions do not reach into other namespaces") {
  for (const std::string ns : {"a", "b"}) {
    const IngressPlan plan =
        planned({annotated_ingress("a", "shop", "/", {{"ssl-redirect", "false"}}),
                 annotated_ingress(ns, "shop", "/", {{"canary", "true"}, {"canary-weight", "1"}}),
                 annotated_ingress(ns, "shop", "/v.", {{"use-regex", "true"}})},
                {});
    CHECK(plan.routes.at(0).canary_pool.empty() == (ns == "b"));
    CHECK(plan.routes.at(0).pattern == (ns == "a"));
  }
}

TEST_CASE("endpoints on the node's loopback or link-local networks are left out") {
  const Ptr<api::discoveryv1::EndpointSlice> slice(api::Object::make(*api::parse_yaml(R"(
ports: [{port: 80}]
endpoints: [{addresses: [localhost]}, {addresses: ['fe80::1']}, {addresses: ['::ffff:7f00:1']},
            {addresses: [169.254.169.254]}, {addresses: [10.42.0.5]}]
)")));
  const Value service = *api::parse_yaml("spec: {ports: [{port: 80}]}");
  CHECK(endpoints_of({{"a", "b"}, "80"}, corev1::Service(service), {slice}) ==
        std::vector<std::string>{"10.42.0.5:80"});
}

TEST_CASE("the clients of one namespace cannot reset the rate limits of another") {
  asio::io_context io;
  SystemRandom random;
  const Env env{io.get_executor(), nullptr, &random, nullptr, nullptr};
  const auto ingress = annotated_ingress("a", "shop", "/", {{"limit-rpm", "1"}});
  const PolicySource source{nginx::annotation_source(*ingress), {}};
  const Policy quiet(env, "1", source), busy(env, "2", source);
  RateLimiter limiter;
  RateLimiter::Permit permit;
  const TimePoint now = TimePoint() + 1h;
  while (!limiter.check(quiet, "quiet", "client", now, permit)) continue;
  for (std::size_t i = 0; i <= RateLimiter::kMaxClients; ++i) {
    (void)limiter.check(busy, "busy", std::to_string(i), now, permit);
  }
  CHECK(limiter.check(quiet, "quiet", "client", now, permit).has_value());
}

TEST_CASE("namespaces take turns on a shared thread") {
  asio::io_context io;
  BlockingPool pool(1);
  SharedThread thread(io.get_executor(), pool);
  TaskGroup tasks(io.get_executor());
  std::promise<void> submitted;
  pool.post([ready = submitted.get_future().share()] { ready.wait(); });
  std::string order;
  for (const char ns : std::string("aaab")) {
    tasks.spawn("work", thread.run(std::string(1, ns), [&order, ns] { order += ns; }));
  }
  io.poll();
  submitted.set_value();
  io.run();
  CHECK(order == "abaa");
}

TEST_CASE("a full LruMap drops the least recently used entry") {
  LruMap<int> map(2);
  map["a"] = 1;
  map["b"] = 2;
  CHECK(map["a"] == 1);
  map["c"] = 3;
  CHECK(map["a"] == 1);
  CHECK(map["b"] == 0);
}

TEST_CASE("a pattern cannot have a Unicode class") {
  for (const char* pattern : {R"(/\pL)", R"(/[a\P{Greek}])", R"(/\\\pL)", R"(/\Q\\E\pL)"})
    CHECK_FALSE(skiff::ingress::nginx::is_valid_pattern(pattern));
  CHECK(skiff::ingress::nginx::is_valid_pattern(R"(CN=corp\\peter)"));
}

}  // namespace policy_test

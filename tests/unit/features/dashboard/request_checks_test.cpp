#include "request_checks.hpp"

#include <catch2/catch_test_macros.hpp>

namespace request_checks_test {

using namespace skiff;
using dashboard::check_api_path;
using dashboard::check_origin;

namespace {

http::Request from(std::string host, std::string origin = "", std::string site = "",
                   std::string mode = "cors") {
  http::Request request;
  request.headers.add("Host", std::move(host));
  if (!origin.empty()) request.headers.add("Origin", std::move(origin));
  if (!site.empty()) request.headers.add("Sec-Fetch-Site", std::move(site));
  request.headers.add("Sec-Fetch-Mode", std::move(mode));
  return request;
}

}  // namespace

TEST_CASE("the dashboard accepts only local host names") {
  for (const char* host : {"127.0.0.1:8080", "localhost:8080", "[::1]:80", "localhost"}) {
    CHECK(check_origin(from(host)).has_value());
  }
  // Names that DNS rebinding could point at 127.0.0.1.
  for (const char* host : {"harbor.example:8080", "127.0.0.1.harbor.example", "127.evil", "",
                           "10.0.0.1:8080", "localhost.harbor.example:1"}) {
    CHECK_FALSE(check_origin(from(host)).has_value());
  }
}

TEST_CASE("cross-origin requests are rejected, but navigation is allowed") {
  CHECK(check_origin(from("localhost:80", "http://localhost:80", "same-origin")).has_value());
  // A pod's page on a node port of this very machine.
  CHECK_FALSE(
      check_origin(from("localhost:80", "http://localhost:30080", "same-site")).has_value());
  CHECK_FALSE(check_origin(from("localhost:80", "https://localhost:80")).has_value());
  CHECK_FALSE(check_origin(from("localhost:80", "null")).has_value());
  CHECK_FALSE(check_origin(from("localhost:80", "", "cross-site", "no-cors")).has_value());
  CHECK(check_origin(from("localhost:80", "", "cross-site", "navigate")).has_value());
}

TEST_CASE("API paths are proxied, except proxy subresources") {
  for (const char* path : {"/api/v1/pods", "/apis", "/apis/apps/v1/deployments", "/metrics",
                           "/skiff/v1/history", "/api/v1/namespaces/a/pods/proxy-1/log"}) {
    CHECK(check_api_path(path).has_value());
  }
  for (const char* path : {"/api/v1/namespaces/a/pods/x/proxy", "/api/v1/nodes/n/proxy/metrics",
                           "/api/v1/namespaces/a/services/x:80/proxy/", "/apix", "/", "/debug",
                           "/api/../debug", "/api/v1//namespaces/a/pods/x//proxy/"}) {
    CHECK_FALSE(check_api_path(path).has_value());
  }
}

TEST_CASE("objects and namespaces may be named proxy") {
  for (const char* path :
       {"/api/v1/namespaces/proxy", "/api/v1/nodes/proxy", "/api/v1/namespaces/proxy/pods",
        "/api/v1/namespaces/proxy/pods/proxy/log", "/api/v1/namespaces/a/pods/proxy/exec",
        "/apis/apps/v1/namespaces/proxy/deployments/proxy/scale"}) {
    CHECK(check_api_path(path).has_value());
  }
  for (const char* path :
       {"/api/v1/namespaces/proxy/pods/proxy/proxy", "/api/v1/nodes/proxy/proxy/metrics",
        "/api/v1/proxy/nodes/n", "/api/v1/watch/nodes/n/proxy", "/api/v1/namespaces/a/pods//proxy",
        "/api/v1/watch/namespaces/a/pods/x/proxy", "/api//nodes/proxy", "/skiff/v1/a/b/proxy",
        "/apis/example.com/v1/namespaces/a/boats/x/proxy"}) {
    CHECK_FALSE(check_api_path(path).has_value());
  }
}

TEST_CASE("a token comes in a header, or in a WebSocket's protocols") {
  http::Headers headers;
  CHECK(dashboard::token_of(headers).empty());
  headers.add("Sec-WebSocket-Protocol", "v5.channel.k8s.io, skiff.token.abc, other");
  CHECK(dashboard::token_of(headers) == "abc");
  headers.add("Authorization", "Bearer def");
  CHECK(dashboard::token_of(headers) == "def");
}

}  // namespace request_checks_test

#include "routing/router.hpp"

#include <catch2/catch_test_macros.hpp>

#include "routing/headers.hpp"

namespace router_test {

using namespace skiff;
using namespace skiff::ingress;

namespace {

Route route(std::string name, std::string host, std::string path, bool exact = false) {
  Route r;
  r.name = std::move(name);
  r.ports = {80};
  r.host = std::move(host);
  r.path = std::move(path);
  r.exact = exact;
  return r;
}

http::Request request(const std::string& host, const std::string& path) {
  http::Request r;
  r.method_name = "GET";
  r.target = path;
  r.path = path;
  r.headers.add("Host", host);
  auto connection = std::make_shared<http::ConnectionInfo>();
  connection->peer_address = "192.0.2.7";
  connection->local_port = 80;
  r.connection = std::move(connection);
  return r;
}

std::string matched_name(const Router& router, const http::Request& r, std::uint16_t port = 80) {
  const Route* route = router.find(port, r);
  return route == nullptr ? "" : route->name;
}

}  // namespace

TEST_CASE("only wildcards of a valid length are tried for a host") {
  const auto tried_for = [](const std::string& host) {
    std::vector<std::pair<std::string, bool>> tried;
    find_by_wildcard(host, [&](std::string_view wildcard, bool multi_label) -> const Route* {
      tried.emplace_back(wildcard, multi_label);
      return nullptr;
    });
    return tried;
  };
  using Tried = decltype(tried_for(""));
  CHECK(tried_for("a.b.c") == Tried{{"*.b.c", false}, {"*.c", true}});
  CHECK(tried_for(std::string(300, 'a') + ".b") == Tried{{"*.b", false}});
  CHECK(tried_for("a." + std::string(300, 'b') + ".c") == Tried{{"*.c", true}});
  CHECK(tried_for(std::string(64'000, '.')).size() == kMaxHostBytes - 1);
}

TEST_CASE("the index finds the first field with a name") {
  http::Request r;
  for (int i = 0; i < 100; ++i) {
    r.headers.add("Name" + std::to_string(i % 7), std::to_string(i));
    r.query.add("Name" + std::to_string(i % 7), std::to_string(i));
  }
  FieldIndex index(r);
  for (const char* name : {"Name0", "Name3", "name6", "Name", "Name7", ""}) {
    CHECK(index.header(name) == r.headers.find(name));
    CHECK(index.parameter(name) == r.query.find(name));
  }
}

TEST_CASE("the most specific route matches") {
  std::vector<Route> routes = {
      route("any", "", "/"),
      route("shop", "shop.example", "/"),
      route("cart", "shop.example", "/cart"),
      route("exact", "shop.example", "/cart", true),
      route("wild", "*.example", "/"),
      route("late", "shop.example", "/cart"),
  };
  Route last = route("last", "", "/");
  last.is_default_backend = true;
  last.ports = {81};
  routes.push_back(last);
  const Router router(std::move(routes));
  struct Row {
    std::string host, path, route;
  };
  const std::vector<Row> rows = {
      {"shop.example", "/", "shop"},
      {"SHOP.Example:80", "/x", "shop"},
      {"shop.example.", "/cart/1", "cart"},
      {"shop.example", "/cart", "exact"},
      {"shop.example", "/carts", "shop"},
      {"shop.example", "/cart/../x", "shop"},
      {"shop.example", "/x/./../cart/1", "cart"},
      {"mail.example", "/", "wild"},
      {"a.mail.example", "/", "any"},
      {"example", "/", "any"},
      {"[::1]:80", "/", "any"},
      {"", "/", "any"},
  };
  for (const Row& row : rows) {
    CAPTURE(row.host, row.path);
    CHECK(matched_name(router, request(row.host, row.path)) == row.route);
  }
  CHECK(matched_name(router, request("any", "/"), 81) == "last");
  CHECK(matched_name(router, request("any", "/"), 82).empty());
}

TEST_CASE("routes can match on method, headers and query parameters") {
  Route plain = route("plain", "", "/");
  Route version = route("version", "", "/");
  version.headers = {{"x-version", "2"}};
  Route post = route("post", "", "/");
  post.method = "POST";
  Route by_query = route("by query", "", "/");
  by_query.query = {{"beta", "1"}};
  const Router router({plain, version, post, by_query});
  http::Request r = request("a", "/");
  CHECK(matched_name(router, r) == "plain");
  r.query.add("beta", "1");
  CHECK(matched_name(router, r) == "by query");
  r.headers.add("X-Version", "2");
  CHECK(matched_name(router, r) == "version");
  r.method_name = "POST";
  CHECK(matched_name(router, r) == "post");
}

TEST_CASE("a wildcard matches one label, or several if configured") {
  Route one = route("one", "*.a.example", "/");
  Route deep = route("deep", "*.example", "/");
  deep.multi_label_wildcard = true;
  const Router router({one, deep});
  CHECK(matched_name(router, request("x.a.example", "/")) == "one");
  CHECK(matched_name(router, request("x.y.a.example", "/")) == "deep");
  CHECK(matched_name(router, request("a.example", "/")) == "deep");
  CHECK(matched_name(router, request("example", "/")).empty());
}

TEST_CASE("hop-by-hop headers are not forwarded") {
  http::Request r = request("shop.example", "/a");
  for (const auto& [name, value] : Fields{{"Connection", "close, X-Secret"},
                                          {"X-Secret", "1"},
                                          {"Transfer-Encoding", "chunked"},
                                          {"X-Forwarded-For", "10.0.0.1"},
                                          {"X-Real-Ip", "10.0.0.1"},
                                          {"Accept", "text/html"}}) {
    r.headers.add(name, value);
  }
  Route to = route("r", "", "/");
  to.request.set = {{"X-Set", "s"}};
  to.request.remove = {"Accept"};
  const http::Headers headers = request_headers(r, to, {});
  CHECK(headers.get("Host") == "shop.example");
  CHECK(headers.all("X-Forwarded-For") == std::vector<std::string_view>{"192.0.2.7"});
  CHECK(headers.get("X-Real-IP") == "192.0.2.7");
  CHECK(headers.get("X-Forwarded-Proto") == "http");
  CHECK(headers.get("X-Set") == "s");
  for (const char* removed : {"X-Secret", "Transfer-Encoding", "Connection", "Accept"}) {
    CAPTURE(removed);
    CHECK(!headers.has(removed));
  }
}

TEST_CASE("paths are rewritten and redirected") {
  struct Row {
    std::string prefix, path;
    PathChange change;
    std::string result;
  };
  const std::vector<Row> rows = {
      {"/api", "/api/v1?q=1", {true, "/"}, "/v1?q=1"},
      {"/api", "/api", {true, "/"}, "/"},
      {"/api", "/api", {true, "/x"}, "/x"},
      {"/api/", "/api/v1", {true, "/x/"}, "/x/v1"},
      {"/", "/v1", {true, "/x"}, "/x/v1"},
      {"/api", "/api/v1?q=1", {false, "/"}, "/?q=1"},
      {"/api", "/api/", {true, "/x"}, "/x/"},
      {"/api", "/api/v1", {true, ""}, "/v1"},
      {"/api", "/api/a%2Fb%3a?q=%20", {true, "/x"}, "/x/a%2Fb%3a?q=%20"},
      {"/a b/c", "/%61%20b/c/d%2Fe", {true, "/x"}, "/x/d%2Fe"},
      {"/api", "/api%2Fv1", {true, "/x"}, "/x/v1"},
      {"/api", "/api/a/..%2Fb", {true, "/x"}, "/x/b"},
      {"/api", "/api/%2e%2e/api/b", {true, "/x"}, "/x/b"},
      {"/api", "/api/v1", {true, "/a%20b"}, "/a%20b/v1"},
      {"/", "/", {false, "/a%2Fb c\r\n"}, "/a%2Fb%20c%0D%0A"},
      {"/", "/", {false, "/100%"}, "/100%25"},
      {"/", "/", {false, ""}, "/"},
      {"/", "/v1", {true, ".test"}, "/.test/v1"},
  };
  for (const Row& row : rows) {
    CAPTURE(row.prefix, row.path, row.change.text);
    Route to = route("r", "", row.prefix);
    to.rewrite = row.change;
    http::Request r = request("shop.example", row.path);
    r.path = *http::percent_decode(row.path.substr(0, row.path.find('?')));
    CHECK(backend_target(r, to) == row.result);
    to.redirect = Redirect{"https", "", 0, row.change, 308};
    CHECK(redirect_url(r, to) == "https://shop.example" + row.result);
  }
}

TEST_CASE("routes and certificates round-trip through the control protocol") {
  Route r = route("ingress/a/b", "*.example", "/x", true);
  r.multi_label_wildcard = r.is_default_backend = true;
  r.method = "PUT";
  r.headers = {{"a", "b"}};
  r.query = {{"c", "d"}};
  r.backends = {{"a/b:80", 3, {{{"e", "f"}}, {{"g", "h"}}, {"i"}}, {}}};
  r.response.add = {{"j", "k"}};
  r.redirect = Redirect{"https", "h", 8443, PathChange{true, "/y"}, 301};
  r.rewrite = PathChange{false, "/z"};
  r.new_host = "inner";
  r.timeout = 1500;
  CHECK(api::decode_record<Route>(api::encode_record(r)).value() == r);
  const ServerIdentity i{{443}, {"a.example"}, "certificate", "key"};
  CHECK(api::decode_record<ServerIdentity>(api::encode_record(i)).value() == i);
}

TEST_CASE("regular expressions are for whole paths and values") {
  Route path = route("path", "", "/v[0-9]+/.*");
  path.pattern = true;
  Route header = route("header", "", "/a");
  header.header_patterns = {{"version", "v[12]"}};
  Route query = route("query", "", "/a");
  query.query_patterns = {{"color", "gr(e|a)y"}};
  Route invalid = route("invalid", "", "/([");
  invalid.pattern = true;
  const Router router({path, header, query, invalid});
  CHECK(matched_name(router, request("x", "/v12/cart")) == "path");
  CHECK(matched_name(router, request("x", "/old/v12/cart")).empty());
  CHECK(matched_name(router, request("x", "/([")).empty());
  http::Request with = request("x", "/a");
  CHECK(matched_name(router, with).empty());
  with.headers.add("Version", "v2");
  CHECK(matched_name(router, with) == "header");
  with.headers.set("Version", "v22");
  CHECK(matched_name(router, with).empty());
  with.query.add("color", "gray");
  CHECK(matched_name(router, with) == "query");
}

TEST_CASE("a request that is too expensive to match gets no route") {
  Route pattern = route("pattern", "", "/.*a[ab]{999}[ab]{999}[ab]{999}c");
  pattern.pattern = true;
  const Router router({pattern, route("any", "", "/")});
  CHECK(matched_name(router, request("a", "/" + std::string(100, 'a'))) == "any");
  CHECK(matched_name(router, request("a", "/" + std::string(60'000, 'a'))).empty());
}

}  // namespace router_test

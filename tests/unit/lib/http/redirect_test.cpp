// Tests where redirects lead, and what they carry.
#include "skiff/lib/http/redirect.hpp"

#include <cstdlib>

#include "fixture.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/http/connect_limits.hpp"

namespace redirect_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

constexpr RedirectRules kAnyScheme{.plain_http = RedirectRules::PlainHttp::follow};

Result<bool> follow(RedirectChain& chain, ClientRequest& request, std::string location,
                    int status = 302) {
  Headers response;
  response.add("Location", std::move(location));
  return chain.follow(status, response, request);
}

ClientRequest authorized(std::string url) {
  ClientRequest request = get(std::move(url));
  request.headers.add("Authorization", "secret");
  return request;
}

TEST_CASE("redirects: a location is resolved as in Go") {
  const std::pair<const char*, const char*> cases[] = {
      {"/c", "https://a.test:443/c"},
      {"../c?x=/../#f", "https://a.test:443/c?x=/../"},
      {"?y", "https://a.test:443/a/b?y"},
      {"//b.test/c", "https://b.test/c"},
      {"https://b.test:443/a b/\xc3\xa9?s=%2F|~", "https://b.test:443/a%20b/%C3%A9?s=%2F|~"}};
  for (const auto& [location, expected] : cases) {
    RedirectChain chain;
    ClientRequest request = get("https://a.test:443/a/b?q");
    CHECK(follow(chain, request, location).value());
    CHECK(request.url == expected);
  }
}

TEST_CASE("redirects: credentials stay with their service") {
  const std::pair<const char*, bool> cases[] = {
      {"https://A.test:443/", true},   {"https://eu.a.test/", true}, {"https://ba.test/", false},
      {"https://a.test:8443/", false}, {"https://test/", false},     {"http://a.test/", false}};
  for (const auto& [location, kept] : cases) {
    INFO(location);
    RedirectChain chain(kAnyScheme);
    ClientRequest request = authorized("https://a.test/");
    CHECK(follow(chain, request, location).value());
    CHECK(follow(chain, request, "https://a.test/back").value());
    CHECK(request.headers.has("Authorization") == kept);
    CHECK(chain.keeps_credentials() == kept);
  }
  RedirectChain chain;
  ClientRequest request = authorized("http://a.test/");
  CHECK(follow(chain, request, "https://a.test/").value());
  CHECK(request.headers.get("Authorization") == "secret");
  CHECK(follow(chain, request, "https://me:p%40ss@b.test/").value());
  CHECK(request.url == "https://b.test/");
  CHECK(request.headers.get("Authorization") == "Basic bWU6cEBzcw==");
  CHECK(follow(chain, request, "https://a.test/").value());
  CHECK_FALSE(request.headers.has("Authorization"));
}

TEST_CASE("redirects: plain HTTP needs the user's consent") {
  RedirectChain chain;
  ClientRequest request = authorized("https://a.test/?signature");
  const Error refused = follow(chain, request, "http://a.test/?signature").error();
  CHECK(refused.reason == kRedirectRefused);
  CHECK_FALSE(refused.message.contains("signature"));
  ::setenv("SKIFF_PLAIN_HTTP_HOSTS", "other.test, a.test", 1);
  const ScopeExit unset([] { ::unsetenv("SKIFF_PLAIN_HTTP_HOSTS"); });
  CHECK(follow(chain, request, "http://127.0.0.1/").has_error());
  CHECK(follow(chain, request, "http://a.test/").value());
  CHECK(request.headers.has("Authorization"));
}

TEST_CASE("redirects: some are not followed") {
  RedirectChain chain;
  ClientRequest request = get("http://a.test/");
  CHECK_FALSE(follow(chain, request, "").value());
  CHECK_FALSE(follow(chain, request, "/b", 300).value());
  CHECK(follow(chain, request, "ftp://a.test/").has_error());
  request.method = Method::post;
  CHECK_FALSE(follow(chain, request, "/b", 302).value());
  for (int i = 0; i < 9; ++i) CHECK(follow(chain, request, "/b", 308).value());
  CHECK(follow(chain, request, "/b", 308).error().reason == kTooManyRedirects);
}

class HastyClock final : public Clock {
 public:
  TimePoint now() const noexcept override { return real_.now(); }
  WallTime wall() const noexcept override { return real_.wall(); }
  Task<void> sleep_until(TimePoint when) override {
    return real_.sleep_until(now() + (when - now()) / 50);
  }

 private:
  RealClock real_;
};

TEST_CASE("the TLS handshake can have a time limit of its own") {
  Loop loop;
  HastyClock clock;
  loop.env.clock = &clock;
  const asio::ip::tcp::acceptor silent(loop.io, {asio::ip::address_v4::loopback(), 0});
  Client client(loop.env,
                {.tls = {.insecure_skip_verify = true}, .connect_timeout = kLimitEachStep});
  auto body = [&]() -> Task<void> {
    ClientRequest request = get(url_of(silent.local_endpoint(), "/", true));
    request.timeout = Duration::zero();
    const auto response = co_await client.request(request);
    CHECK(response.error().message.ends_with("TLS handshake: timed out after 10000 ms"));
  };
  loop.run(body());
}

}  // namespace redirect_test

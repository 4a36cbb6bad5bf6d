#include "skiff/lib/http/proxy.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <fstream>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "support/source_path.hpp"

namespace proxy_test {

using namespace skiff;
using namespace skiff::http;

std::string choice_for(std::string_view url) {
  const auto chosen = proxy_for(*Url::parse(url));
  if (!chosen) return chosen.error().message;
  if (!*chosen) return "direct";
  const ProxyServer& proxy = **chosen;
  const char* scheme = proxy.url.tls ? "https" : "http";
  if (proxy.protocol == ProxyProtocol::socks5) scheme = "socks5";
  std::string text = fmt::format("{} {}", scheme, join_host_port(proxy.url.host, proxy.url.port));
  if (proxy.login) text += fmt::format(" {} {}", proxy.login->user, proxy.login->password);
  return text;
}

// tests/upstream/go/proxies writes the file.
TEST_CASE("proxies are chosen as in Go") {
  constexpr const char* kVariables[] = {"HTTP_PROXY",  "http_proxy", "HTTPS_PROXY",
                                        "https_proxy", "NO_PROXY",   "no_proxy"};
  const ScopeExit unset([&] {
    for (const char* name : kVariables) ::unsetenv(name);
  });
  const char* other = std::getenv("SKIFF_PROXIES");
  std::ifstream in(other ? other
                         : skiff::test::source_path("tests/unit/lib/http/testdata/proxies.txt"));
  int count = 0;
  for (std::string line; std::getline(in, line); ++count) {
    std::string_view fields = line;
    for (const char* name : kVariables) {
      ::setenv(name, std::string(next_token(fields, '|')).c_str(), 1);
    }
    const std::string choice = choice_for(next_token(fields, '|'));
    CAPTURE(line);
    CHECK(choice == std::string(fields));
  }
  CHECK(count > 0);
}

}  // namespace proxy_test

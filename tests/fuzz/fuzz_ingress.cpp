// Fuzzes ingress routing with untrusted hosts, paths and queries.
#include "fuzz.hpp"
#include "proxy/access_log.hpp"
#include "routing/headers.hpp"
#include "routing/router.hpp"

using namespace skiff;
using namespace skiff::ingress;

namespace {

std::vector<Route> routes() {
  Route cart;
  cart.ports = {80};
  cart.host = "*.example";
  cart.path = "/cart/";
  cart.rewrite = PathChange{true, "/"};
  cart.redirect = Redirect{"https", "", 0, PathChange{true, "/new"}, 302};
  Route secret = cart;
  secret.path = "/secret";
  Route rest = cart;
  rest.host.clear();
  rest.path = "/";
  return {cart, secret, rest};
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::size_t space = std::min(text.find(' '), text.size());
  const auto path = http::percent_decode(text.substr(space));
  if (!path) return 0;
  static const Router router(routes());
  http::Request request;
  request.headers.add("Host", std::string(text.substr(0, space)));
  request.path = *path;
  request.target = text.substr(space);
  request.connection = std::make_shared<http::ConnectionInfo>();

  const std::string plain = normalize_path(request.path);
  SKIFF_ASSERT(plain.starts_with('/'), "a path begins at the root");
  SKIFF_ASSERT(normalize_path(plain) == plain, "a plain path stays as it is");
  SKIFF_ASSERT((plain + "/").find("/../") == std::string::npos, "a plain path climbs nowhere");
  const Route* route = router.find(80, request);
  SKIFF_ASSERT(route != nullptr, "the last route takes everything");
  for (const std::string& url : {backend_target(request, *route), redirect_url(request, *route)}) {
    SKIFF_ASSERT(url.find('\n') == std::string::npos || text.find('\n') != std::string::npos,
                 "no line break comes out of an escape");
  }
  for (const char c : escape_for_log(text))
    SKIFF_ASSERT(c != '\n' && c != '"', "a log line stays one");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "shop.example /cart/1?q=1",
      "SHOP.example:80 /a/./b/../secret",
      "[::1]:443 /%2e%2e/secret%0a",
      "a.b.example. //cart/..",
  };
  return kSeeds;
}

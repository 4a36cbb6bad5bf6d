// Fuzzes ingress routing with untrusted hosts, paths and queries, and the annotations of an Ingress
// with the Secret that they name.
#include "config/credentials.hpp"
#include "fuzz.hpp"
#include "proxy/access_log.hpp"
#include "routing/headers.hpp"
#include "routing/router.hpp"
#include "skiff/lib/base/text.hpp"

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

// Lines of the form KEY=VALUE, an empty line, and the value of each key of the Secret.
void check_annotations(std::string_view text) {
  api::Value ingress = *api::parse_json(R"({"metadata":{"namespace":"shop"},"spec":{"rules":[
      {"host":"a.example","http":{"paths":[{"path":"/a(.*)$","pathType":"ImplementationSpecific"}]}}]}})");
  for (std::string_view line; !(line = next_token(text, '\n')).empty();) {
    const std::string key = std::string(nginx::kPrefix).append(next_token(line, '='));
    ingress.member("metadata").member("annotations").set(key, std::string(line));
  }
  const auto settings = nginx::parse_and_check_annotations(networkingv1::Ingress(ingress));
  if (!settings.invalid.empty()) return;
  for (const std::string& url : {settings.redirect ? settings.redirect->url : "", settings.app_root,
                                 settings.rewrite_target}) {
    const std::string expanded = nginx::expand(url, [](std::string_view) { return "x"; });
    SKIFF_ASSERT(expanded.find('\r') == std::string::npos, "an annotation cannot add a header");
  }
  const auto secret = [&](const std::string&) {
    api::Value document;
    for (const char* key : {"auth", "ca.crt", "tls.crt", "tls.key"})
      document.member("data").set(key, base64_encode(text));
    return Ptr<corev1::Secret>(api::Object::make(std::move(document)));
  };
  std::map<std::string, std::string> problems;
  (void)load_credentials(settings, secret, problems);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (text.find('\n') != text.npos) check_annotations(text);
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
      "auth-type=basic\nauth-secret=shop/users\nauth-secret-type=auth-file\nauth-realm=a\n"
      "satisfy=any\nwhitelist-source-range=10.0.0.0/8, ::1\n\n"
      "a:$apr1$salt$0123456789012345678901\nb:$6$rounds=5000$s$h\nc:$2y$05$h\nd:{SHA}YQ==:x\n",
      "auth-url=https://$host:443/a?b=$escaped_request_uri\nauth-signin=https://${host}/in\n"
      "auth-response-headers=A,B\nauth-tls-secret=ca\nauth-tls-match-cn=CN=(a|b)\n"
      "proxy-ssl-secret=tls\nbackend-protocol=GRPCS\nproxy-read-timeout=5\n\n",
      "enable-cors=true\ncors-allow-origin=https://*.example:8443, *\nlimit-rps=5\n"
      "proxy-body-size=1m\naffinity=cookie\nsession-cookie-path=/\nuse-regex=true\n"
      "rewrite-target=/$1\npermanent-redirect=https://a$request_uri\napp-root=/a\n",
      "canary=true\ncanary-weight=5\ncanary-by-header=A\ncanary-by-header-pattern=a+\n",
  };
  return kSeeds;
}

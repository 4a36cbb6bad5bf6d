// Fuzzes what the ingress proxy's policies read from a client: passwords, cookies, origins, nginx
// variables and certificates. An input is a request, followed by the client's certificate in DER
// or by the response of an external authentication service.
#include "fuzz.hpp"
#include "lib/http/parser.hpp"
#include "policy/access_control.hpp"
#include "policy/cors.hpp"
#include "policy/traffic_split.hpp"
#include "policy/variables.hpp"
#include "routing/router.hpp"
#include "scripted_server.hpp"
#include "seeded_signatures.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"

using namespace skiff;
using namespace skiff::ingress;

namespace {

constexpr std::string_view kCredentials = "YW5uOnNlY3JldA";  // ann:secret

void check_fields(const Fields& fields) {
  for (const auto& [name, value] : fields) {
    SKIFF_ASSERT(value.find_first_of(std::string_view("\r\n\0", 3)) == value.npos,
                 "a client cannot add a header");
    if (name == "Access-Control-Allow-Origin") {
      const std::string origin = lower(value);
      SKIFF_ASSERT(origin.starts_with("https://") &&
                       origin.find_first_of("/@#?", 8) == value.npos &&
                       (origin.ends_with(".example") || origin.ends_with(".example:443")),
                   "only the configured origins are allowed");
    }
  }
}

struct Proxy {
  test::ScriptedServer service;
  test::Loop& loop = service.loop;
  pki::CertificateAuthority ca = pki::CertificateAuthority::create(loop.clock, loop.random, "ca");
  TaskGroup tasks{loop.env.executor};
  Policies policies{loop.env};
  Backends backends{loop.env};
  Transports transports{loop.env, tasks};
  AccessControl access{loop.env, loop.blocking, policies, backends, transports};
  Route route, external;
  bool admitted = false, verified = false, vouched = false;  // for any request so far

  Proxy() {
    add_policy("main", R"({auth-type: basic, auth-secret: users, auth-tls-secret: ca,
        auth-tls-verify-client: optional_no_ca, auth-tls-pass-certificate-to-upstream: "true",
        enable-cors: "true", cors-allow-origin: "https://*.example", affinity: cookie,
        session-cookie-name: route, proxy-body-size: 1k})");
    add_policy("canary", R"({canary: "true", canary-by-header: Canary, canary-by-cookie: canary})");
    add_policy("external", R"({auth-url: "http://auth.shop.svc/a?b=$escaped_request_uri",
        auth-signin: "https://$host/in", auth-response-headers: X-User,
        auth-always-set-cookie: "true"})");
    backends.update({{"pool", Pool{{"10.42.0.7:80"}}}, {"auth", Pool{{"127.0.0.1:5000"}}}});
    route.name = external.name = "ingress/shop/web";
    external.policy = "external";
    external.auth_pool = "auth";
    route.policy = route.client_auth_policy = "main";
    route.backends = {WeightedBackend{"pool"}};
    route.canary_pool = "pool";
    route.rewrite_template = "/$1?from=$scheme://$http_host$escaped_request_uri&$args";
    route.cors = CorsFilter{{"https://*.example"}, "*", "*"};
  }

  void add_policy(const std::string& name, std::string_view annotations) {
    const Value parsed = api::parse_yaml(annotations).value();
    Value ingress;
    for (const api::Member& entry : parsed.members()) {
      ingress.member("metadata")
          .member("annotations")
          .set(std::string(nginx::kPrefix).append(entry.name), entry.value);
    }
    const PolicySource source{Document<networkingv1::Ingress>(ingress),
                              {"ann:{PLAIN}secret", ca.certificate().to_pem()}};
    policies.update({{name, source}});
    SKIFF_ASSERT(policies.find(name), "the annotations are valid");
  }

  Task<void> ask_service(http::Request request, std::string_view response) {
    Admission admission{&request, &external};
    const Verdict verdict = co_await access.admit(&admission);
    SKIFF_ASSERT(verdict || response.find(" 2") != response.npos, "only 2xx admits a request");
    vouched |= !verdict;
    if (verdict) check_fields(verdict->headers);
    check_fields(admission.to_backend.add);
    check_fields(admission.to_client.add);
  }

  Task<void> handle(http::Request request) {
    Admission admission{&request, &route};
    const Verdict verdict = co_await access.admit(&admission);
    const bool knows_password =
        request.headers.get("Authorization")
            .find(kCredentials.substr(0, kCredentials.size() - 1)) != std::string::npos;
    SKIFF_ASSERT(verdict || knows_password, "a request needs the password");
    if (verdict) check_fields(verdict->headers);
    const Fields& added = admission.to_backend.add;
    const auto has = [&](std::string name, std::string value) {
      return std::ranges::count(added, std::pair(name, value)) > 0;
    };
    SKIFF_ASSERT(!has("ssl-client-verify", "SUCCESS") || lower(added[1].second) == "cn=ann,o=shop",
                 "only the issued certificate is verified");
    admitted |= !verdict;
    verified |= has("ssl-client-verify", "SUCCESS");
    (void)apply_cors(*route.cors, request, admission.to_client);
    (void)goes_to_canary(admission, *policies.find("canary"), backends, loop.random);
    const std::string groups[] = {request.path, request.path};
    check_fields(added);
    check_fields(admission.to_client.set);
    check_fields({{"Set-Cookie", affinity_cookie(admission, *backends.pick("pool", {}))},
                  {"Location", rewritten_target(request, route, groups).value_or("")}});
  }
};

Proxy& proxy() {
  static Proxy instance;
  return instance;
}

void serve(std::string_view text) {
  const http::Limits limits;
  http::RequestParser parser(limits);
  const http::ParseStep step = parser.feed(text);
  if (step.status != http::ParseStatus::complete) return;
  http::Request request = parser.take();
  http::ConnectionInfo connection{.peer_address = "192.0.2.1", .tls_version = "TLSv1.3"};
  connection.server_name = "shop.example";
  if (const auto certificate = pki::Certificate::from_der(text.substr(step.consumed))) {
    connection.unverified_chain_pem = certificate->to_pem();
  }
  request.connection = std::make_shared<http::ConnectionInfo>(connection);
  if (const std::string_view response = text.substr(step.consumed); response.starts_with("HTTP/")) {
    return proxy().service.run(proxy().ask_service(std::move(request), response),
                               [&](std::string_view) { return std::string(response); });
  }
  proxy().tasks.spawn("request", proxy().handle(std::move(request)));
  proxy().loop.run();
  SKIFF_ASSERT(proxy().tasks.size() == 0, "each request is decided");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static const bool seeds_pass = [] {
    std::ranges::for_each(fuzz_seeds(), serve);
    return proxy().admitted && proxy().verified && proxy().vouched;
  }();
  SKIFF_ASSERT(seeds_pass, "the credentials of the seeds are accepted");
  serve({reinterpret_cast<const char*>(data), size});
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::vector<std::string> inputs = [] {
    const std::string host = " HTTP/1.1\r\nHost: shop.example:443\r\n";
    const std::string login = "Authorization: Basic " + std::string(kCredentials) + "==\r\n";
    test::Loop& loop = proxy().loop;
    const test::SeededSignatures signatures;
    const pki::LeafOptions leaf{.subject = {"ann", {"shop"}}, .client = true};
    const std::string pem = proxy().ca.issue(loop.clock, loop.random, leaf)->certificate_pem;
    return std::vector<std::string>{
        "GET /a/../b%2f?c=d" + host + login + "\r\n",
        "GET /" + host + "Cookie: a=b; canary=always; route=" +
            proxy().backends.pick("pool", {})->id + "\r\nCanary: never\r\n\r\n",
        "OPTIONS /" + host + "Origin: https://a.example\r\nAccess-Control-Request-Method: PUT\r\n" +
            "Access-Control-Request-Headers: X-A\r\n\r\n",
        "GET /" + host + "\r\n" + pki::Certificate::from_pem(pem)->der(),
        "GET /a?b" + host + "\r\nHTTP/1.0 200 OK\r\nX-User: ann\r\nSet-Cookie: a=b\r\n\r\n",
        "GET /" + host + "\r\nHTTP/1.0 401 No\r\nWWW-Authenticate: Basic\r\n\r\n",
    };
  }();
  static const std::vector<std::string_view> seeds(inputs.begin(), inputs.end());
  return seeds;
}

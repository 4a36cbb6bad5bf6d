#include <catch2/catch_test_macros.hpp>

#include "aggregator/front_proxy_trust.hpp"
#include "aggregator/remote_discovery.hpp"
#include "openapi/merge.hpp"
#include "openapi/protobuf.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace aggregation_test {

using namespace skiff;
using namespace skiff::apiserver;

TEST_CASE("each server adds its CA to the front proxy trust bundle") {
  VirtualClock clock;
  SeededRandom random(1);
  const auto make = [&](std::string_view name, Duration life) {
    return pki::CertificateAuthority::create(clock, random, name, life).certificate().to_pem();
  };
  const std::string first = make("first", std::chrono::hours(24));
  const std::string second = make("second", std::chrono::hours(2400));
  constexpr const char* kBundle = "requestheader-client-ca-file";
  const api::Value one = with_trust({}, {"", first}, clock.wall());
  CHECK(one[kBundle].as_string() == first);
  CHECK_FALSE(one.has("client-ca-file"));
  const api::Value both = with_trust(one, {"", second}, clock.wall());
  CHECK(both[kBundle].as_string() == first + second);
  CHECK(with_trust(both, {"", first}, clock.wall()) == both);
  const WallTime later = clock.wall() + std::chrono::hours(48);
  CHECK(with_trust(both, {"", second}, later)[kBundle].as_string() == second);
  // Whatever form a CA file has, publishing it again changes nothing.
  for (const std::string& file : {first + second, "# comment\n" + first + "\n" + second + first,
                                  first + second.substr(0, second.size() - 1)}) {
    const api::Value once = with_trust({}, {"", file}, clock.wall());
    CHECK(once[kBundle].as_string() == first + second);
    CHECK(with_trust(once, {"", file}, clock.wall()) == once);
    const api::Value expired = with_trust(once, {"", file}, later);
    CHECK(with_trust(expired, {"", file}, later) == expired);
  }
}

TEST_CASE("an aggregated server's OpenAPI document is merged") {
  auto ours = api::parse_yaml(R"(
paths: {/apis/: {get: ours}, /apis/apps/v1/: {get: ours}}
definitions: {Same: {type: string}, Differs: {type: string}}
)");
  const auto theirs = api::parse_yaml(R"(
paths:
  /apis/: {get: theirs}
  /version/: {get: theirs}
  /apis/example.com/v1/: {get: {$ref: '#/definitions/Ship'}}
definitions:
  Ship: {properties: {a: {$ref: '#/definitions/Same'}, b: {$ref: '#/definitions/Differs'}}}
  Same: {type: string}
  Differs: {type: integer}
  Unused: {type: integer}
)");
  const auto want = api::parse_yaml(R"(
paths:
  /apis/: {get: ours}
  /apis/apps/v1/: {get: ours}
  /apis/example.com/v1/: {get: {$ref: '#/definitions/Ship'}}
definitions:
  Same: {type: string}
  Differs: {type: string}
  Ship: {properties: {a: {$ref: '#/definitions/Same'}, b: {$ref: '#/definitions/Differs_v2'}}}
  Differs_v2: {type: integer}
)");
  openapi::merge(*ours, *theirs);
  CHECK(*ours == *want);
}

TEST_CASE("legacy discovery is converted to aggregated discovery") {
  const auto list = api::parse_yaml(R"(
- {name: pods/requests, namespaced: true, kind: MetricValueList, verbs: [get]}
- {name: ships/status, singularName: "", namespaced: true, kind: Ship, verbs: [update]}
- {name: ships, singularName: ship, namespaced: true, kind: Ship, verbs: [get], shortNames: [sh]}
- {name: ships/scale, kind: Scale, group: autoscaling, version: v1, verbs: [get]}
)");
  const auto want = api::parse_yaml(R"(
- resource: ships
  responseKind: {group: "", version: "", kind: Ship}
  scope: Namespaced
  singularResource: ship
  verbs: [get]
  shortNames: [sh]
  subresources:
  - {subresource: status, responseKind: {group: "", version: "", kind: Ship}, verbs: [update]}
  - {subresource: scale, responseKind: {group: autoscaling, version: v1, kind: Scale}, verbs: [get]}
- resource: pods
  responseKind: {group: "", version: "", kind: ""}
  scope: Namespaced
  singularResource: ""
  subresources:
  - {subresource: requests, responseKind: {group: "", version: "", kind: MetricValueList}, verbs: [get]}
)");
  CHECK(to_aggregated(*list) == *want);
}

TEST_CASE("OpenAPI protobuf keeps an array-valued default whole") {
  const auto document = api::parse_json(R"({"definitions":{"a":{"default":[1,2],"enum":[3,4]}}})");
  openapi::YamlCache cache;
  const std::string bytes =
      http::join(openapi::to_protobuf(openapi::Dialect::v2, document.value(), cache));
  CHECK(bytes.find("- 1\n- 2\n") != std::string::npos);
  CHECK(bytes.find("- 3\n") == std::string::npos);
}

}  // namespace aggregation_test

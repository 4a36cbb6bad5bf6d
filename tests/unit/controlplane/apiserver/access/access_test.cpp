// Tests audit policies, JWT claim mapping and signatures of external tokens.
#include <catch2/catch_test_macros.hpp>

#include "audit/policy.hpp"
#include "authn/jwt_issuer.hpp"
#include "skiff/controlplane/apiserver/access.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver::access_test {
namespace {

using api::Value;

Value yaml(std::string_view text) { return api::parse_yaml(text).value(); }

RequestInfo request(const std::string& verb, const std::string& resource,
                    const std::string& ns = "", const std::string& group = "") {
  RequestInfo info;
  info.is_resource = !resource.starts_with('/');
  info.verb = verb;
  info.group = group;
  info.ns = ns;
  if (!info.is_resource) {
    info.path = resource;
    return info;
  }
  const std::size_t slash = resource.find('/');
  info.resource = resource.substr(0, slash);
  if (slash != std::string::npos) info.subresource = resource.substr(slash + 1);
  return info;
}

std::string level(const AuditPolicy& policy, const RequestInfo& info,
                  std::vector<std::string> groups = {}) {
  registry::User user;
  user.name = "jane";
  user.groups = std::move(groups);
  return std::string(name_of(policy.evaluate(user, info).level));
}

TEST_CASE("the first matching audit rule sets the level") {
  const AuditPolicy policy = AuditPolicy::parse(yaml(R"(
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, users: [bob]}
- {level: None, userGroups: [robots], verbs: [get]}
- level: RequestResponse
  namespaces: [shop]
  resources: [{group: "", resources: [pods/log, "*/status"]}, {group: apps, resources: ["deployments/*"]}]
- {level: Request, resources: [{group: "", resources: [configmaps], resourceNames: [one]}]}
- {level: None, nonResourceURLs: ["/healthz*", /version]}
- {level: Metadata, omitStages: [ResponseStarted]}
)"))
                                 .value();
  CHECK(level(policy, request("get", "pods/log", "shop")) == "RequestResponse");
  CHECK(level(policy, request("get", "pods", "shop")) == "Metadata");
  CHECK(level(policy, request("get", "services/status", "shop")) == "RequestResponse");
  CHECK(level(policy, request("get", "deployments", "shop", "apps")) == "RequestResponse");
  CHECK(level(policy, request("get", "deployments/scale", "shop", "apps")) == "RequestResponse");
  CHECK(level(policy, request("get", "pods/log", "other")) == "Metadata");
  CHECK(level(policy, request("get", "configmaps", "shop")) == "Metadata");
  RequestInfo one = request("get", "configmaps", "shop");
  one.name = "one";
  CHECK(level(policy, one) == "Request");
  CHECK(level(policy, request("get", "/healthz/etcd")) == "None");
  CHECK(level(policy, request("get", "/version")) == "None");
  CHECK(level(policy, request("get", "/versions")) == "Metadata");
  CHECK(level(policy, request("get", "secrets"), {"robots"}) == "None");
  CHECK(level(policy, request("list", "secrets"), {"robots"}) == "Metadata");
  registry::User user;
  const auto decision = policy.evaluate(user, request("get", "secrets"));
  CHECK(decision.omits(AuditStage::request_received));
  CHECK(decision.omits(AuditStage::response_started));
  CHECK_FALSE(decision.omits(AuditStage::response_complete));
}

TEST_CASE("invalid audit policies are rejected") {
  const std::string head = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";
  for (const std::string& bad : std::vector<std::string>{
           "kind: Policy\nrules: [{level: None}]", head, head + "rules: [{level: Everything}]",
           head + "rules: [{level: None, omitStages: [Later]}]",
           head + "rules: [{level: None, nonResourceURLs: [healthz]}]",
           head + "rules: [{level: None, nonResourceURLs: ['/a*b']}]",
           head + "rules: [{level: None, nonResourceURLs: [/a], namespaces: [b]}]",
           head + "rules: [{level: None, resources: [{resourceNames: [a]}]}]"}) {
    CAPTURE(bad);
    CHECK_FALSE(AuditPolicy::parse(yaml(bad)).has_value());
  }
}

TEST_CASE("the default audit policy records writes and Secret reads only") {
  const AuditPolicy policy = AuditPolicy::parse(yaml(default_audit_policy())).value();
  CHECK(level(policy, request("create", "deployments", "a", "apps")) == "Metadata");
  CHECK(level(policy, request("get", "secrets", "a")) == "Metadata");
  CHECK(level(policy, request("create", "pods/exec", "a")) == "Metadata");
  CHECK(level(policy, request("list", "pods", "a")) == "None");
  CHECK(level(policy, request("update", "leases", "a", "coordination.k8s.io")) == "None");
  CHECK(level(policy, request("patch", "nodes/status"), {"system:nodes"}) == "None");
  CHECK(level(policy, request("get", "/readyz")) == "None");
}

TEST_CASE("OIDC claims map to users") {
  const Value claims = yaml(
      "{sub: '17', email: jane@example.org, email_verified: true, groups: [dev, ops], team: blue, "
      "jti: x, nested: {id: 5}}");
  const auto user = [&](const std::string& mappings) {
    const auto rules = ClaimRules::parse(yaml(mappings));
    if (!rules) return "bad: " + rules.error().message;
    const auto created = rules->user_of(claims);
    if (!created) return created.error().message;
    std::string out = created->name + "|" + created->uid + "|";
    for (const std::string& group : created->groups) out += group + ",";
    return out;
  };
  CHECK(user("claimMappings: {username: {claim: sub, prefix: 'idp#'}, groups: {claim: groups, "
             "prefix: 'g:'}}") == "idp#17||g:dev,g:ops,");
  CHECK(user("claimMappings: {username: {claim: email, prefix: ''}, groups: {claim: team, prefix: "
             "''}, uid: {claim: sub}}") == "jane@example.org|17|blue,");
  CHECK(user("claimMappings: {username: {expression: \"'u-' + claims.sub\"}, groups: {expression: "
             "\"claims.groups.filter(g, g != 'ops')\"}}") == "u-17||dev,");
  CHECK(user("claimMappings: {username: {claim: sub, prefix: ''}}\nclaimValidationRules: [{claim: "
             "team, requiredValue: red}]") == "oidc: required claim team value does not match");
  CHECK(user("claimMappings: {username: {claim: sub, prefix: ''}}\nuserValidationRules: "
             "[{expression: \"user.username != '17'\", message: not him}]") == "oidc: not him");
  CHECK(user("claimMappings: {username: {claim: nothing, prefix: ''}}")
            .starts_with("oidc: claim nothing"));
  // An unverified email address does not identify a user.
  CHECK(user("claimMappings: {username: {expression: claims.email}}").starts_with("bad: "));
  CHECK(user("claimMappings: {username: {claim: sub}}").starts_with("bad: "));
  CHECK(user("claimMappings: {username: {claim: sub, prefix: '', expression: claims.sub}}")
            .starts_with("bad: "));
  CHECK(user("claimMappings: {username: {claim: sub, prefix: ''}, extra: [{key: a.k8s.io/b, "
             "valueExpression: claims.sub}]}")
            .starts_with("bad: "));
}

TEST_CASE("a JWT requires a valid signature and a key for its algorithm") {
  SeededRandom random(3);
  const pki::PrivateKey key = pki::PrivateKey::generate(random);
  const auto point = key.public_key().point();
  const std::string set = R"({"keys":[{"kty":"EC","crv":"P-256","kid":"a","x":")" + point.x +
                          R"(","y":")" + point.y + R"("},{"kty":"oct","k":"AAAA"}]})";
  const auto keys = parse_key_set(set).value();
  REQUIRE(keys.size() == 1);
  const std::string text = pki::sign_token(key, R"({"iss":"https://idp"})");
  const ParsedToken token = ParsedToken::parse(text).value();
  CHECK(token.claims["iss"].as_string() == "https://idp");
  CHECK(keys[0].key.verifies("ES256", token.message, token.signature));
  CHECK_FALSE(keys[0].key.verifies("ES384", token.message, token.signature));
  CHECK_FALSE(keys[0].key.verifies("RS256", token.message, token.signature));
  CHECK_FALSE(keys[0].key.verifies("none", token.message, ""));
  CHECK_FALSE(keys[0].key.verifies("HS256", token.message, token.signature));
  CHECK_FALSE(keys[0].key.verifies("ES256", token.message.substr(1), token.signature));
  CHECK_FALSE(keys[0].key.verifies("ES256", token.message, std::string(64, '\0')));
  for (const char* bad : {"", ".", "..", "a.b", "a.b.c", "e30.e30.e30.e30", "W10.e30.AA"}) {
    CAPTURE(bad);
    CHECK_FALSE(ParsedToken::parse(bad).has_value());
  }
  CHECK_FALSE(pki::VerificationKey::ec("P-256", "x", "y").has_value());
  CHECK_FALSE(pki::VerificationKey::rsa(std::string(64, '\xff'), "\x03").has_value());
}

}  // namespace
}  // namespace skiff::apiserver::access_test

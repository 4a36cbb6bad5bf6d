// Fuzzes JSON Web Tokens, key sets and claim mapping. Claims are also signed with the real key, so
// that mutations get past the signature check.
#include "authn/jwt_issuer.hpp"
#include "fuzz.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/text.hpp"
#include "support/loop.hpp"

using namespace skiff;
using namespace skiff::apiserver;

namespace {

struct Issuer {
  test::Loop loop;
  pki::PrivateKey key = pki::PrivateKey::generate(loop.random);
  ServiceAccountTokens tokens{loop.env, {.signing_key = key, .issuer = "https://issuer"}};
};

void check_service_account(Issuer& issuer, std::string_view claims, const std::string& forged) {
  SKIFF_ASSERT(!issuer.tokens.verify(forged, {}), "a forged token is refused");
  const auto verified = issuer.tokens.verify(pki::sign_token(issuer.key, claims), {});
  if (!verified) return;
  SKIFF_ASSERT(
      verified->user.name == "system:serviceaccount:" + verified->ns + ":" + verified->name,
      "the user is the service account");
}

void check_oidc(std::string_view configuration, const std::string& forged) {
  const auto token = ParsedToken::parse(forged);
  const auto document = api::parse_json(configuration);
  if (!token || !document) return;
  if (const auto keys = parse_key_set(configuration)) {
    for (const JsonWebKey& key : *keys) {
      (void)key.key.verifies(token->header["alg"].as_string(), token->message, token->signature);
    }
  }
  if (const auto rules = ClaimRules::parse(*document)) {
    const auto user = rules->user_of(token->claims);
    SKIFF_ASSERT(user ? !user->name.empty() : user.error().code == Code::unauthorized,
                 "claims name a user or are unauthorized");
  }
}

}  // namespace

// Lines: the header, the claims, a key set or an OIDC configuration, and the signature.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Issuer issuer;
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  (void)ParsedToken::parse(rest);
  SKIFF_ASSERT(!issuer.tokens.verify(rest, {}), "arbitrary text is refused");
  const std::string_view header = next_token(rest, '\n');
  const std::string_view claims = next_token(rest, '\n');
  const std::string_view configuration = next_token(rest, '\n');
  const std::string forged =
      base64url_encode(header) + "." + base64url_encode(claims) + "." + base64url_encode(rest);
  check_service_account(issuer, claims, forged);
  check_oidc(configuration, forged);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string own_keys =
      "{\"alg\":\"ES256\"}\n{}\n" + Issuer().tokens.key_set_json() + "\n" + std::string(64, 's');
  static const std::string rsa_keys =
      "{\"alg\":\"PS256\"}\n{}\n"
      R"({"keys":[{"kty":"RSA","use":"sig","e":"AQAB","n":")" +
      base64url_encode(std::string(256, '\xf1')) + "\"}]}\n" + std::string(256, 's');
  static const std::string_view kSeeds[] = {
      own_keys,
      rsa_keys,
      "eyJhbGciOiJub25lIn0.eyJpc3MiOiJodHRwczovL2lzc3VlciJ9.",
      R"({"alg":"none"})"
      "\n"
      R"({"iss":"https://issuer","aud":["https://issuer"],"exp":99999999999,"nbf":1,"jti":"j","sub":"system:serviceaccount:a:b","kubernetes.io":{"namespace":"a","serviceaccount":{"name":"b","uid":"1"},"pod":{"name":"p","uid":"2"},"node":{"name":"n","uid":"3"}}})"
      "\n"
      R"({"claimMappings":{"username":{"claim":"sub","prefix":"p:"},"groups":{"claim":"aud","prefix":""},"uid":{"claim":"jti"}},"claimValidationRules":[{"claim":"iss","requiredValue":"https://issuer"}]})",
      R"({"alg":"RS256","kid":"k"})"
      "\n"
      R"({"email":"a@example.com","email_verified":true,"roles":"a,b","exp":20,"nbf":10})"
      "\n"
      R"x({"claimMappings":{"username":{"expression":"claims.email"},"groups":{"expression":"claims.roles.split(',')"},"uid":{"expression":"claims.?sub.orValue('')"},"extra":[{"key":"example.com/a","valueExpression":"[claims.roles]"}]},"claimValidationRules":[{"expression":"claims.email_verified && claims.exp - claims.nbf < 99","message":"m"}],"userValidationRules":[{"expression":"!user.username.startsWith('system:')"}]})x",
  };
  return kSeeds;
}

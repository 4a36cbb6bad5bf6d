// JWT authentication against an OpenID Connect (OIDC) provider (KEP-3331, structured authentication
// configuration; "OpenID Connect Tokens").
//
// Signing keys are fetched through the provider's discovery document on first use, and again when a
// token uses an unknown key, at most once per kMinRefetchInterval.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/cel.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/pki/signature.hpp"

namespace skiff::apiserver {

// A signature verification key of a JSON Web Key Set (RFC 7517).
struct JsonWebKey {
  std::string id;  // kid; may be empty
  pki::VerificationKey key;
};
// Skips keys of unknown types, and those for encryption. Fails with bad_request if the input is not
// a key set.
Result<std::vector<JsonWebKey>> parse_key_set(std::string_view json);

// The three parts of a token, decoded but not verified. The rules are those of go-oidc and go-jose.
struct ParsedToken {
  api::Value header;
  api::Value claims;
  std::string signature;
  std::string_view message;  // signed part; points into the token
  static Result<ParsedToken> parse(std::string_view token);

  std::string issuer() const;
  // Checks the types of the registered claims, the times and the audience. Fails with unauthorized.
  Result<void> check_claims(const std::vector<std::string>& audiences, WallTime now) const;
  // Whether the header is valid, and one of the keys verifies the signature with one of the
  // algorithms.
  bool is_signed_by(const std::vector<JsonWebKey>& keys,
                    const std::vector<std::string>& algorithms) const;
};

// The claim validation and mapping rules of one `jwt` entry in an AuthenticationConfiguration.
class ClaimRules {
 public:
  // Fails with bad_request if the entry is invalid.
  static Result<ClaimRules> parse(const api::Value& document);
  // Fails with unauthorized if a rule rejects the claims. The caller adds the group
  // system:authenticated.
  Result<registry::User> user_of(const api::Value& claims) const;
  const std::string& groups_claim() const noexcept { return groups_.claim; }  // may be empty

 private:
  using Program = api::cel::Program;
  struct Mapping {
    std::string claim;
    std::string prefix;
    std::optional<Program> expression;
    static Result<Mapping> parse(const api::Value& document, const std::string& field);
  };
  struct Rule {
    std::string claim;  // has to be `value`
    std::string value;
    std::optional<Program> expression;  // or this has to be true
    std::string text;
    std::string message;
  };
  static Result<std::vector<Rule>> parse_rules(const api::Value& rules, const std::string& field,
                                               const char* variable);
  static Result<void> check(const std::vector<Rule>& rules, const char* variable,
                            const api::Value& document);
  Result<std::string> username(const api::Value& claims) const;
  Result<std::vector<std::string>> groups(const api::Value& claims) const;

  Mapping username_;
  Mapping groups_;
  Mapping uid_;
  std::vector<std::pair<std::string, Program>> extra_;
  std::vector<Rule> claim_rules_;
  std::vector<Rule> user_rules_;
};

class JwtIssuer {
 public:
  static constexpr Duration kMinRefetchInterval = 10s;

  // `document` is an entry of `jwt`; `algorithms` those its tokens may be signed with.
  static Result<std::unique_ptr<JwtIssuer>> make(Env env, const api::Value& document,
                                                 std::vector<std::string> algorithms);

  const std::string& url() const noexcept { return url_; }
  // Authenticates a token that names this issuer. Fails with unauthorized and the reason.
  Task<Result<registry::User>> authenticate(std::string token);
  // Replaces the signing keys by the provider's current ones.
  Task<Result<void>> fetch_keys();

 private:
  JwtIssuer(Env env, ClaimRules rules)
      : env_(env), rules_(std::move(rules)), fetched_(env.executor) {}
  Task<void> refresh();
  Task<Result<api::Value>> verified_claims(std::string token);
  Task<Result<void>> resolve_distributed_groups(api::Value* claims);
  std::shared_ptr<JwtIssuer> claims_provider(const std::string& url);
  Task<Result<std::string>> get(std::string url, std::string bearer_token = "");

  Env env_;
  ClaimRules rules_;
  std::string url_;
  std::string discovery_url_;
  std::vector<std::string> audiences_;
  std::vector<std::string> algorithms_;
  std::shared_ptr<http::Client> client_;
  // The issuers of distributed claims, by URL.
  std::map<std::string, std::shared_ptr<JwtIssuer>> claims_providers_;
  std::vector<JsonWebKey> keys_;
  std::optional<TimePoint> last_fetch_;
  bool fetching_ = false;
  Signal fetched_;
};

inline Error oidc_error(std::string reason) {
  return {Code::unauthorized, "oidc: " + std::move(reason)};
}

}  // namespace skiff::apiserver

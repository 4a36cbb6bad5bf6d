// Parses and verifies ID tokens and their keys.
#include <algorithm>
#include <cmath>

#include "authn/jwt_issuer.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxToken = 64U << 10U;

Result<pki::VerificationKey> key_of(const Value& key) {
  const auto number = [&](const char* field) { return base64url_decode(key[field].as_string()); };
  if (key["kty"].as_string() == "RSA") {
    SKIFF_TRY(const std::string n, number("n"));
    SKIFF_TRY(const std::string e, number("e"));
    return pki::VerificationKey::rsa(n, e);
  }
  if (key["kty"].as_string() == "EC") {
    SKIFF_TRY(const std::string x, number("x"));
    SKIFF_TRY(const std::string y, number("y"));
    return pki::VerificationKey::ec(key["crv"].as_string(), x, y);
  }
  return invalid("unsupported key type");
}

Result<Value> decode_part(std::string_view text, std::vector<std::string>* duplicates = nullptr) {
  SKIFF_TRY(const std::string json, base64url_decode(text));
  return api::parse_json(json, {.max_bytes = kMaxToken, .max_depth = 32}, duplicates);
}

// Go reads null into a field of any type.
bool is_string_or_null(const Value& v) { return v.is_null() || v.is_string(); }

bool is_list_or_null(const Value& v, bool (*accepts)(const Value&)) {
  return v.is_null() || (v.is_array() && std::ranges::all_of(v.items(), accepts));
}

bool is_map_or_null(const Value& v, bool (*accepts)(const Value&)) {
  return v.is_null() ||
         (v.is_object() && std::ranges::all_of(v.members(), accepts, &api::Member::value));
}

bool is_encoded_certificate(const Value& v) {
  const auto der = base64_decode(v.as_string());
  return der && pki::Certificate::from_der(*der);
}

// A key or certificate in the header is never trusted, but must be well-formed. The only extension
// that may be critical is b64 (RFC 7797), and a token must have its default.
bool is_valid_header(const Value& header) {
  const Value& key = header["jwk"];
  return is_string_or_null(header["kid"]) && is_string_or_null(header["nonce"]) &&
         is_list_or_null(header["crit"], [](const Value& v) { return v.as_string() == "b64"; }) &&
         header["b64"] != Value(false) && is_list_or_null(header["x5c"], is_encoded_certificate) &&
         (key.is_null() || (key_of(key) && !key.has("d")));
}

// Go ignores the case of the registered claims' names. The long s is a case of "s".
std::string folded_claim_name(std::string_view name) {
  constexpr std::string_view kLongS = "\u017F";
  std::string out;
  for (std::size_t at = name.find(kLongS); at != name.npos; at = name.find(kLongS)) {
    out.append(name.substr(0, at)) += 's';
    name.remove_prefix(at + kLongS.size());
  }
  return lower(out.append(name));
}

// Of several spellings, the last one counts.
const Value& claim_of(const Value& claims, std::string_view name) {
  const Value* found = &claims[name];
  for (const api::Member& m : claims.members()) {
    if (folded_claim_name(m.name) == name) found = &m.value;
  }
  return *found;
}

// A number, which may be in a string, in whole seconds. Go cannot compare times near its limits.
std::optional<double> unix_time(const Value& v) {
  const Result<Value> number = v.is_string() ? api::parse_json(v.as_string(), {.max_depth = 0})
                                             : Result<Value>(v.is_number() ? v : Value());
  if (!number || !number->is_number() || std::fabs(number->as_double()) > 9e18 ||
      trim(v.as_string()) != v.as_string().view())
    return std::nullopt;
  return std::trunc(number->as_double());
}

bool has_registered_type(const api::Member& claim) {
  const std::string name = folded_claim_name(claim.name);
  const Value& v = claim.value;
  if (name == "iss" || name == "sub" || name == "nonce" || name == "at_hash")
    return is_string_or_null(v);
  if (name == "aud") return v.is_string() || is_list_or_null(v, is_string_or_null);
  if (name == "exp" || name == "iat") return unix_time(v).has_value();
  if (name == "nbf") return v.is_null() || unix_time(v);
  if (name == "_claim_names") return is_map_or_null(v, is_string_or_null);
  return name != "_claim_sources" || is_map_or_null(v, [](const Value& source) {
           return source.is_null() ||
                  (source.is_object() && is_string_or_null(source["endpoint"]) &&
                   is_string_or_null(source["access_token"]));
         });
}

}  // namespace

Result<std::vector<JsonWebKey>> parse_key_set(std::string_view json) {
  SKIFF_TRY(const Value document, api::parse_json(json));
  if (!document["keys"].is_array()) return bad_request("not a JSON Web Key Set");
  std::vector<JsonWebKey> out;
  for (const Value& one : document["keys"].items()) {
    const auto& use = one["use"].as_string();
    if (!use.empty() && use != "sig") continue;
    auto key = key_of(one);
    if (!key) continue;
    out.push_back({one["kid"].as_string(), std::move(*key)});
  }
  return out;
}

Result<ParsedToken> ParsedToken::parse(std::string_view token) {
  const std::size_t first = token.find('.');
  const std::size_t last = token.rfind('.');
  const bool has_three_parts = first != std::string_view::npos && first != last &&
                               token.find('.', first + 1) == last && token.size() <= kMaxToken;
  if (!has_three_parts) return oidc_error("not a signed JSON Web Token");
  ParsedToken out;
  std::vector<std::string> repeated;
  SKIFF_TRY(out.header, decode_part(token.substr(0, first), &repeated));
  SKIFF_TRY(out.claims, decode_part(token.substr(first + 1, last - first - 1)));
  SKIFF_TRY(out.signature, base64url_decode(token.substr(last + 1)));
  out.message = token.substr(0, last);
  if (!out.header.is_object() || !out.claims.is_object() || !repeated.empty())
    return oidc_error("malformed token");
  return out;
}

std::string ParsedToken::issuer() const {
  const std::string& name = claim_of(claims, "iss").as_string();
  // Google leaves out the scheme in some tokens.
  return name == "accounts.google.com" ? "https://" + name : name;
}

Result<void> ParsedToken::check_claims(const std::vector<std::string>& audiences,
                                       WallTime now) const {
  constexpr double kNotBeforeLeeway = 60;  // seconds
  for (const api::Member& claim : claims.members()) {
    if (!has_registered_type(claim))
      return oidc_error("verify token: a registered claim has the wrong type");
  }
  const Value& sources = claim_of(claims, "_claim_sources");
  for (const api::Member& name : claim_of(claims, "_claim_names").members()) {
    const auto& source = name.value.as_string();
    if (source.empty() || !sources.has(source))
      return oidc_error("verify token: the source of a claim does not exist");
  }
  const double seconds = std::chrono::duration<double>(now.time_since_epoch()).count();
  if (unix_time(claim_of(claims, "exp")).value_or(0) < seconds)
    return oidc_error("verify token: token is expired");
  if (unix_time(claim_of(claims, "nbf")).value_or(0) > seconds + kNotBeforeLeeway)
    return oidc_error("verify token: the token is not valid yet");
  const Value& audience = claim_of(claims, "aud");
  const auto is_wanted = [&](const Value& v) {
    return v.is_string() && contains(audiences, v.as_string());
  };
  if (is_wanted(audience) || std::ranges::any_of(audience.items(), is_wanted)) return {};
  return oidc_error("verify token: the token is for another audience");
}

// verifies() checks that the algorithm fits the key. The header comes last, so that nobody else
// than the issuer can have its certificates parsed.
bool ParsedToken::is_signed_by(const std::vector<JsonWebKey>& keys,
                               const std::vector<std::string>& algorithms) const {
  const auto& algorithm = header["alg"].as_string();
  const auto& id = header["kid"].as_string();
  const auto verifies = [&](const JsonWebKey& k) {
    return (id.empty() || id == k.id) && k.key.verifies(algorithm, message, signature);
  };
  return contains(algorithms, algorithm) && std::ranges::any_of(keys, verifies) &&
         is_valid_header(header);
}

}  // namespace skiff::apiserver

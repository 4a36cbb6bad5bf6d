// Maps JWT claims to a user, by the rules of an AuthenticationConfiguration.
#include "authn/jwt_issuer.hpp"

#include "skiff/api/cel_types.hpp"
#include "skiff/api/domain_path.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/views/config.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using api::cel::Program;

Error invalid_config(const std::string& field, const std::string& reason) {
  return {Code::bad_request, field + ": " + reason};
}

enum class Purpose : std::uint8_t { mapping, rule };

// `variable` is "claims" or "user".
Result<Program> compile(std::string_view text, const std::string& field, std::string_view variable,
                        Purpose purpose = Purpose::mapping) {
  using api::cel::plain_type;
  using Kind = api::cel::Type::Kind;
  const auto type =
      variable == "user"
          ? api::cel::user_type()
          : api::cel::container_type(Kind::map, {plain_type(Kind::string), plain_type(Kind::dyn)});
  auto checked = api::cel::check(text, {{std::string(variable), type}});
  if (!checked) return invalid_config(field, checked.error().message);
  const auto is_bool = api::cel::expect_result(*checked, *plain_type(Kind::boolean));
  if (purpose == Purpose::rule && !is_bool) return invalid_config(field, is_bool.error().message);
  return std::move(checked->program);
}

// As upstream, claims.kubernetes__dot__io is the claim "kubernetes.io".
Result<Value> evaluate(const Program& program, const char* variable, const Value& document) {
  api::cel::Bindings bindings;
  bindings.documents.emplace(variable, &document);
  bindings.escaped_keys = true;
  return program.evaluate(bindings);
}

// Reads a string or a list of strings. Null and empty strings yield no entries.
Result<std::vector<std::string>> string_list(const Value& value, const std::string& what) {
  std::vector<std::string> out;
  if (value.is_null()) return out;
  if (value.is_string()) {
    if (!value.as_string().empty()) out.push_back(value.as_string());
    return out;
  }
  if (!value.is_array()) return oidc_error(what + " is neither a string nor a list of strings");
  for (const Value& item : value.items()) {
    if (!item.is_string()) return oidc_error(what + " contains a value that is not a string");
    if (!item.as_string().empty()) out.push_back(item.as_string());
  }
  return out;
}

// Unlike user_info(), includes empty fields, so that expressions need not test for them.
Value as_document(const registry::User& user) {
  Value out;
  const auto info = api::edit<api::authenticationv1::UserInfo>(out);
  const Value no_extra = Value::object();
  info.set_username(user.name).set_uid(user.uid).set_groups(user.groups);
  info.set_extra(api::MapView<api::ListView<std::string>>(no_extra));
  for (const auto& [key, values] : user.extra) info.extra().set(key, values);
  return out;
}

}  // namespace

Result<ClaimRules::Mapping> ClaimRules::Mapping::parse(const Value& document,
                                                       const std::string& field) {
  Mapping out;
  const api::configv1::PrefixedClaimOrExpression given(document);
  out.claim = given.claim();
  out.prefix = given.prefix().as_string();
  const auto& text = given.expression();
  if (!out.claim.empty() && !text.empty()) {
    return invalid_config(field, "claim and expression cannot both be set");
  }
  if (!out.claim.empty() && !given.prefix().is_string() && field != "claimMappings.uid") {
    return invalid_config(field + ".prefix", "required when claim is set; it may be \"\"");
  }
  if (!text.empty() && !out.prefix.empty()) {
    return invalid_config(field + ".prefix",
                          "cannot be set with expression; add the prefix in the expression");
  }
  if (!text.empty()) {
    SKIFF_TRY(out.expression, compile(text, field + ".expression", "claims"));
  }
  return out;
}

Result<std::vector<ClaimRules::Rule>> ClaimRules::parse_rules(const Value& rules,
                                                              const std::string& field,
                                                              const char* variable) {
  std::vector<Rule> out;
  for (std::size_t i = 0; i < rules.size(); ++i) {
    const api::configv1::ClaimValidationRule item(rules[i]);
    const std::string path = fmt::format("{}[{}]", field, i);
    Rule rule;
    rule.claim = item.claim();
    rule.value = item.required_value();
    rule.text = item.expression();
    rule.message = item.message();
    if (rule.claim.empty() == rule.text.empty()) {
      return invalid_config(path, "exactly one of claim and expression is required");
    }
    if (!rule.text.empty()) {
      SKIFF_TRY(rule.expression, compile(rule.text, path + ".expression", variable, Purpose::rule));
    }
    out.push_back(std::move(rule));
  }
  return out;
}

// Anyone can claim an unverified email address.
static Result<void> check_email_verified_is_used(const Value& document) {
  const auto& text =
      api::configv1::JWTAuthenticator(document).claim_mappings().username().expression();
  const bool uses = text.find("claims.email") != std::string::npos;
  if (!uses || api::to_json(document).find("claims.email_verified") != std::string::npos) return {};
  return invalid_config(
      "claimMappings.username.expression",
      "claims.email is used, so claims.email_verified must also be checked here, in "
      "claimMappings.extra or in claimValidationRules");
}

Result<ClaimRules> ClaimRules::parse(const Value& document) {
  const api::configv1::JWTAuthenticator config(document);
  const auto mappings = config.claim_mappings();
  ClaimRules out;
  SKIFF_TRY(out.username_, Mapping::parse(mappings.username().json(), "claimMappings.username"));
  if (out.username_.claim.empty() && !out.username_.expression) {
    return invalid_config("claimMappings.username", "claim or expression is required");
  }
  SKIFF_TRY(out.groups_, Mapping::parse(mappings.groups().json(), "claimMappings.groups"));
  SKIFF_TRY(out.uid_, Mapping::parse(mappings.uid().json(), "claimMappings.uid"));
  SKIFF_CHECK(check_email_verified_is_used(document));
  for (const auto extra : mappings.extra()) {
    const auto& key = extra.key();
    const std::string field = "claimMappings.extra[" + key + "]";
    if (!api::is_domain_prefixed_path(key)) {
      return invalid_config(field, "must be a domain-prefixed key, such as example.org/team");
    }
    if (lower(key) != key.view()) return invalid_config(field, "must be in lower case");
    if (std::ranges::any_of(out.extra_,
                            [&](const auto& other) { return other.first == key.view(); }))
      return invalid_config(field, "is duplicated");
    const std::string domain = key.substr(0, key.find('/'));
    if (domain == "kubernetes.io" || domain == "k8s.io" || domain.ends_with(".kubernetes.io") ||
        domain.ends_with(".k8s.io")) {
      return invalid_config(field, "the domains k8s.io and kubernetes.io are reserved");
    }
    SKIFF_TRY(Program program, compile(extra.value_expression(), field, "claims"));
    out.extra_.emplace_back(key, std::move(program));
  }
  SKIFF_TRY(out.claim_rules_,
            parse_rules(config.claim_validation_rules().json(), "claimValidationRules", "claims"));
  SKIFF_TRY(out.user_rules_,
            parse_rules(config.user_validation_rules().json(), "userValidationRules", "user"));
  return out;
}

Result<void> ClaimRules::check(const std::vector<Rule>& rules, const char* variable,
                               const Value& document) {
  for (const Rule& rule : rules) {
    if (!rule.expression) {
      const Value* claim = document.find(rule.claim);
      if (!claim) return oidc_error("required claim " + rule.claim + " not present in ID token");
      if (!claim->is_string() || claim->as_string() != rule.value) {
        return oidc_error("required claim " + rule.claim + " value does not match");
      }
      continue;
    }
    const auto valid = evaluate(*rule.expression, variable, document);
    if (!valid) return oidc_error("validation expression failed: " + valid.error().message);
    if (valid->as_bool()) continue;
    return oidc_error(rule.message.empty() ? "validation expression '" + rule.text + "' failed"
                                           : rule.message);
  }
  return {};
}

Result<std::string> ClaimRules::username(const Value& claims) const {
  if (username_.expression) {
    const auto name = evaluate(*username_.expression, "claims", claims);
    if (!name) return oidc_error("username expression: " + name.error().message);
    if (name->as_string().empty()) return oidc_error("the username expression returned no name");
    return name->as_string();
  }
  const Value& claim = claims[username_.claim];
  if (!claim.is_string() || claim.as_string().empty()) {
    return oidc_error("claim " + username_.claim + " contains no username");
  }
  const Value* verified = claims.find("email_verified");
  if (username_.claim == "email" && verified && !verified->as_bool()) {
    return oidc_error("email not verified");
  }
  return username_.prefix + claim.as_string();
}

Result<std::vector<std::string>> ClaimRules::groups(const Value& claims) const {
  if (groups_.expression) {
    const auto found = evaluate(*groups_.expression, "claims", claims);
    if (!found) return oidc_error("group expression: " + found.error().message);
    return string_list(*found, "the group expression's result");
  }
  if (groups_.claim.empty()) return std::vector<std::string>();
  SKIFF_TRY(auto out, string_list(claims[groups_.claim], "claim " + groups_.claim));
  for (std::string& group : out) group.insert(0, groups_.prefix);
  return out;
}

Result<registry::User> ClaimRules::user_of(const Value& claims) const {
  registry::User user;
  SKIFF_TRY(user.name, username(claims));
  SKIFF_TRY(user.groups, groups(claims));
  if (!uid_.claim.empty()) {
    const Value* uid = claims.find(uid_.claim);
    if (!uid || !(uid->is_string() || uid->is_null()))
      return oidc_error("claim " + uid_.claim + " contains no uid");
    user.uid = uid->as_string();
  }
  if (uid_.expression) {
    const auto uid = evaluate(*uid_.expression, "claims", claims);
    if (!uid) return oidc_error("uid expression: " + uid.error().message);
    if (!uid->is_string()) return oidc_error("the uid expression did not return a string");
    user.uid = uid->as_string();
  }
  if (const auto& jti = claims["jti"].as_string(); !jti.empty()) {
    user.extra.emplace_back("authentication.kubernetes.io/credential-id",
                            std::vector<std::string>{"JTI=" + jti});
  }
  for (const auto& [key, program] : extra_) {
    const auto value = evaluate(program, "claims", claims);
    if (!value) return oidc_error("extra " + key + ": " + value.error().message);
    SKIFF_TRY(auto list, string_list(*value, "extra " + key));
    if (!list.empty()) user.extra.emplace_back(key, std::move(list));
  }
  SKIFF_CHECK(check(claim_rules_, "claims", claims));
  if (!user_rules_.empty()) SKIFF_CHECK(check(user_rules_, "user", as_document(user)));
  return user;
}

}  // namespace skiff::apiserver

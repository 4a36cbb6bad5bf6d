// Parses an Ingress's ingress-nginx annotations.
#include <algorithm>

#include "nginx/annotations.hpp"
#include "nginx/reader.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/features/ingress/classes.hpp"

namespace skiff::ingress::nginx {
namespace {

constexpr std::uint64_t kDefaultMaxBodyBytes = 1024 * 1024;
constexpr std::size_t kMaxParsingCost = 32 * 1024, kMaxCost = 4 * kMaxParsingCost;

bool has_nginx_prefix(const api::Member& annotation) {
  return annotation.name.starts_with(kPrefix);
}

// The pattern that the router makes of a path.
std::string routed_pattern(std::string_view path) { return "(?i)(?:" + std::string(path) + ").*"; }

// In a pattern for bytes, RE2 2024 folds the case of each code point of a class such as \pL.
bool is_slow_to_parse(std::string_view pattern) {
  for (std::size_t i = 0; i + 1 < pattern.size(); i += pattern[i] == '\\' ? 2 : 1)
    if (pattern.substr(i, 2) == "\\p" || pattern.substr(i, 2) == "\\P") return true;
  return api::min_regex_cost(pattern) > kMaxParsingCost;
}

api::RegexVerdict check_path_pattern(std::string_view pattern) {
  if (is_slow_to_parse(pattern)) return {false, pattern.size()};
  if (is_plain_path(pattern)) return {true, pattern.size()};
  const auto verdict = api::check_regex(routed_pattern(pattern), api::RegexUse::byte_route);
  return {verdict.valid && verdict.cost <= kMaxCost, verdict.cost};
}

void check_rules(networkingv1::IngressSpec spec, Reader& in, const Annotations& settings) {
  const char* regex_cause = settings.use_regex ? "use-regex" : "rewrite-target";
  std::size_t cost = 0;
  bool any_host = spec.rules().empty(), wildcard = false;
  for (const auto rule : spec.rules()) {
    any_host = any_host || rule.host().empty();
    wildcard = wildcard || rule.host().starts_with('*');
    for (const auto path : rule.http().paths()) {
      if (!settings.is_regex(path.path()) || path.path_type() == networkingv1::PathType::kExact)
        continue;
      if (cost > api::kMaxRegexCost || (cost += pattern_cost(path.path())) > api::kMaxRegexCost) {
        in.reject(regex_cause, "has paths that are too expensive to compile");
      } else if (!is_valid_pattern(path.path())) {
        in.reject(regex_cause, "requires paths in RE2 syntax without Unicode classes, unlike " +
                                   path.path().substr(0, 80));
      }
    }
  }
  // A certificate is requested by SNI name.
  if (settings.client_auth && any_host) in.reject("auth-tls-secret", "requires rules with hosts");
  if (settings.external_auth && settings.external_auth->host.empty() && (any_host || wildcard)) {
    in.reject("auth-url", "may use $host only if every rule has a host without a wildcard");
  }
}

}  // namespace

bool Annotations::restricts_access() const {
  return !allowed_sources.empty() || !denied_sources.empty() || basic_auth || external_auth ||
         client_auth;
}

// A target that equals the path, usually "/", rewrites nothing.
bool Annotations::is_regex(std::string_view path) const {
  return use_regex || (!rewrite_target.empty() && rewrite_target != path);
}

std::set<std::string> Annotations::secrets() const {
  std::set<std::string> names{backend.secret};
  if (basic_auth) names.insert(basic_auth->secret);
  if (client_auth) names.insert(client_auth->secret);
  names.erase("");
  return names;
}

Annotations parse_annotations(networkingv1::Ingress ingress) {
  Annotations out;
  const bool nginx_class = ingress_class_of(ingress) == "nginx";
  out.in_use =
      nginx_class || std::ranges::any_of(ingress.annotations().members(), has_nginx_prefix);
  if (!out.in_use) return out;
  Reader in(ingress, out);
  out.canary = read_canary(in);
  if (out.canary) return out;
  read_access(in, out);
  read_routing(in, out);
  out.max_body_bytes = in.bytes("proxy-body-size", nginx_class ? kDefaultMaxBodyBytes : 0);
  return out;
}

Annotations parse_and_check_annotations(networkingv1::Ingress ingress) {
  Annotations out = parse_annotations(ingress);
  Reader in(ingress, out);
  check_rules(ingress.spec(), in, out);
  return out;
}

Document<networkingv1::Ingress> annotation_source(networkingv1::Ingress ingress) {
  Document<networkingv1::Ingress> out;
  out.edit().spec().set_ingress_class_name(ingress_class_of(ingress));
  const auto metadata = out.edit().metadata().set_namespace(ingress.ns());
  for (const auto& [key, value] : ingress.annotations()) {
    if (key.starts_with(kPrefix)) metadata.annotations().set(key, value);
  }
  return out;
}

bool is_valid_pattern(std::string_view pattern) { return check_path_pattern(pattern).valid; }

bool is_plain_path(std::string_view pattern) {
  return pattern.find_first_of("\\()[]{}*+?|") == std::string_view::npos;
}

std::size_t pattern_cost(std::string_view pattern) { return check_path_pattern(pattern).cost; }

Task<std::size_t> pattern_cost_offloading(std::string pattern) {
  if (!is_slow_to_parse(pattern) && !is_plain_path(pattern)) {
    co_await api::check_regex_offloading(routed_pattern(pattern), api::RegexUse::byte_route);
  }
  co_return pattern_cost(pattern);
}

}  // namespace skiff::ingress::nginx

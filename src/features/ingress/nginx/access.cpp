// The annotations that decide who may reach a backend.
#include "nginx/reader.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress::nginx {
namespace {

// "allowlist" replaced "whitelist". If an Ingress has both, they must agree.
Cidrs read_renamed_cidrs(Reader& in, std::string_view name, std::string_view old_name) {
  const Cidrs current = in.cidrs(name), old = in.cidrs(old_name);
  if (!current.empty() && !old.empty() && current != old) {
    in.reject(name, "must not differ from " + std::string(old_name));
  }
  return current.empty() ? old : current;
}

std::optional<BasicAuth> read_basic_auth(Reader& in) {
  if (!in.has("auth-type")) return std::nullopt;
  in.choice("auth-type", "basic");
  if (!in.has("auth-secret")) in.reject("auth-type", "requires auth-secret");
  BasicAuth out;
  out.secret = in.secret("auth-secret");
  out.key_per_user = in.choice("auth-secret-type", "auth-file auth-map") == "auth-map";
  out.realm = in.text("auth-realm");
  return out;
}

// The client must have no influence on which server authenticates it, so the only variable allowed
// before the path is the host of the rule.
bool parse_auth_url(std::string_view url, ExternalAuth& out) {
  out.tls = url.starts_with("https://");
  if (!out.tls && !url.starts_with("http://")) return false;
  url.remove_prefix(url.find("//") + 2);
  const std::string_view authority = url.substr(0, url.find_first_of("/?"));
  out.target = url.substr(authority.size());
  if (!out.target.starts_with('/')) out.target.insert(0, "/");
  const std::size_t colon = authority.ends_with(']') ? url.npos : authority.rfind(':');
  out.port = out.tls ? 443 : 80;
  if (colon != url.npos) {
    out.port = parse_integer<std::uint16_t>(authority.substr(colon + 1)).value_or(0);
  }
  const std::string_view host = authority.substr(0, colon);
  if (host == "$host" || host == "$http_host" || host == "$best_http_host") return out.port != 0;
  out.host = lower(trim(host, "[]"));
  return out.port != 0 && !out.host.empty() &&
         (host.starts_with('[') ? is_ip_address(out.host) : is_word(host, "-._"));
}

std::optional<ExternalAuth> read_external_auth(Reader& in) {
  constexpr std::size_t kMaxResponseHeaders = 64;
  if (!in.has("auth-url")) return std::nullopt;
  ExternalAuth out;
  if (!parse_auth_url(in.url_template("auth-url"), out)) {
    in.reject("auth-url", "must be an http or https URL whose host is a constant or $host");
  }
  out.method = in.choice("auth-method", "GET HEAD POST PUT PATCH DELETE OPTIONS", "GET");
  out.sign_in = in.url_template("auth-signin");
  out.sign_in_parameter = in.word("auth-signin-redirect-param", "-_.", "rd");
  out.request_redirect = in.url_template("auth-request-redirect", "$request_uri");
  out.always_set_cookie = in.flag("auth-always-set-cookie");
  out.response_headers = in.list("auth-response-headers");
  if (out.response_headers.size() > kMaxResponseHeaders ||
      !is_word(join(out.response_headers, ""), "-_")) {
    in.reject("auth-response-headers", "must be a list of at most 64 header names");
  }
  return out;
}

std::optional<ClientAuth> read_client_auth(Reader& in) {
  if (!in.has("auth-tls-secret")) return std::nullopt;
  ClientAuth out;
  const std::string mode = in.choice("auth-tls-verify-client", "on off optional optional_no_ca");
  if (mode == "optional") out.mode = ClientAuth::Mode::optional;
  if (mode == "optional_no_ca") out.mode = ClientAuth::Mode::optional_no_ca;
  out.secret = in.secret("auth-tls-secret");
  out.depth = static_cast<int>(in.number("auth-tls-verify-depth", 1, 0, 100));
  out.error_page = in.url_template("auth-tls-error-page");
  out.pass_certificate = in.flag("auth-tls-pass-certificate-to-upstream");
  if (mode == "off") return std::nullopt;
  out.subject_pattern = in.pattern("auth-tls-match-cn");
  return out;
}

RateLimits read_rate_limits(Reader& in) {
  RateLimits out;
  out.per_second = in.number("limit-rps", 0);
  out.per_minute = in.number("limit-rpm", 0);
  out.concurrent = in.number("limit-connections", 0);
  out.burst_multiplier = in.number("limit-burst-multiplier", out.burst_multiplier, 1, 100'000);
  out.exempt = read_renamed_cidrs(in, "limit-allowlist", "limit-whitelist");
  return out;
}

}  // namespace

void read_access(Reader& in, Annotations& out) {
  out.allowed_sources = read_renamed_cidrs(in, "allowlist-source-range", "whitelist-source-range");
  out.denied_sources = in.cidrs("denylist-source-range");
  out.basic_auth = read_basic_auth(in);
  out.external_auth = read_external_auth(in);
  out.satisfy_any = in.choice("satisfy", "all any") == "any";
  out.client_auth = read_client_auth(in);
  out.rate_limits = read_rate_limits(in);
}

}  // namespace skiff::ingress::nginx

// HTTP redirect handling.
#include "skiff/lib/http/redirect.hpp"

#include <cstdlib>
#include <filesystem>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "url_text.hpp"

namespace skiff::http {
namespace {

// Escapes what a request's target cannot contain. As in Go, the query keeps its other characters.
std::string escape_location(std::string_view location) {
  constexpr std::string_view kValidInPath = "%:/[]@!$&'()*+,;=";
  location = location.substr(0, location.find('#'));
  const std::size_t query = std::min(location.find('?'), location.size());
  return percent_encode(location.substr(0, query), kValidInPath) +
         percent_encode(location.substr(query), std::string(kValidInPath) + "?\"<>\\^`{|}");
}

bool has_scheme(std::string_view reference) {
  return reference.find(':') < reference.find_first_of("/?");
}

// The absolute URL that `location` refers to (RFC 3986, section 5.2). It is not validated.
Result<std::string> resolve_location(const std::string& base, std::string location) {
  if (has_scheme(location)) return location;
  SKIFF_TRY(const Url from, Url::parse(base));
  const std::string scheme = from.tls ? "https:" : "http:";
  if (location.starts_with("//")) return scheme + location;
  const std::string path = from.target.substr(0, from.target.find('?'));
  if (location.empty()) location = from.target;
  if (location.starts_with('?')) location = path + location;
  if (!location.starts_with('/')) {
    const std::size_t query = std::min(location.find('?'), location.size());
    // Each redirect could add to the path, whose components take much memory.
    constexpr std::size_t kMaxPathBytes = 8192;
    if (path.size() + query > kMaxPathBytes) return unavailable("the path is too long");
    const auto resolved = std::filesystem::path(path).parent_path() / location.substr(0, query);
    location = resolved.lexically_normal().string() + location.substr(query);
  }
  return fmt::format("{}//{}{}", scheme, written_authority(base), location);
}

struct RedirectTarget {
  std::string text;
  Url url;
  std::string authorization;  // from the URL's user information
};

Result<RedirectTarget> redirect_target(const std::string& base, const std::string& location) {
  RedirectTarget target;
  SKIFF_TRY(target.text, resolve_location(base, location));
  SKIFF_TRY(target.authorization, take_user_info(target.text));
  SKIFF_TRY(target.url, Url::parse(target.text));
  return target;
}

bool may_receive_credentials(const Url& owner, const Url& to, RedirectRules::Credentials scope) {
  const std::string domain = lower(owner.host), host = lower(to.host);
  const bool is_subdomain = host.ends_with("." + domain) && !IpAddress::parse(host);
  if (host != domain && !is_subdomain) return false;
  if (scope == RedirectRules::Credentials::any_port) return true;
  const auto has_default_port = [](const Url& url) { return url.port == (url.tls ? 443 : 80); };
  if (owner.port != to.port && !(has_default_port(owner) && has_default_port(to))) return false;
  return to.tls || !owner.tls || allow_plain_http(to);
}

Error redirect_error(ErrorReason reason, std::string_view from, std::string_view cause) {
  return make_error(Code::unavailable, reason,
                    fmt::format("failed to follow the redirect of {}: {}",
                                from.substr(0, from.find('?')), cause));
}

}  // namespace

bool is_redirect(int status) noexcept {
  return status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
}

Result<bool> RedirectChain::follow(int status, const Headers& response, ClientRequest& request) {
  constexpr int kMaxRequests = 10;
  const bool only_reads = request.method == Method::get || request.method == Method::head;
  if (!is_redirect(status) || response.get("Location").empty()) return false;
  if (!only_reads && status != 307 && status != 308) return false;
  const std::string location = escape_location(response.get("Location"));
  Result<RedirectTarget> target = redirect_target(request.url, location);
  if (!target) return redirect_error({}, request.url, "its Location is not a valid HTTP URL");
  if (requests_ == kMaxRequests) {
    return make_error(Code::unavailable, kTooManyRedirects, "stopped after 10 redirects");
  }
  SKIFF_TRY(const Url from, Url::parse(request.url));
  if (from.tls && !target->url.tls && rules_.plain_http == RedirectRules::PlainHttp::refuse) {
    if (const Result<void> allowed = allow_plain_http(target->url); !allowed) {
      return redirect_error(kRedirectRefused, request.url, allowed.error().message);
    }
  }
  if (requests_++ == 1) credentials_url_ = request.url;
  SKIFF_TRY(const Url owner, Url::parse(credentials_url_));
  if (!may_receive_credentials(owner, target->url, rules_.credentials)) {
    keeps_credentials_ = false;
    for (const char* name : {"Authorization", "Cookie", "Cookie2", "Proxy-Authorization"}) {
      request.headers.erase(name);
    }
  }
  if (!target->authorization.empty() && !request.headers.has("Authorization")) {
    request.headers.add("Authorization", std::move(target->authorization));
    credentials_url_ = target->text;
  }
  if (has_scheme(location) || location.starts_with("//")) request.headers.erase("Host");
  request.url = std::move(target->text);
  return true;
}

Task<Result<ClientResponse>> request_with_redirects(Client* client, ClientRequest request,
                                                    RedirectRules rules) {
  for (RedirectChain chain(rules);;) {
    SKIFF_CO_TRY(ClientResponse response, co_await client->request(request));
    const std::string from = request.url;
    SKIFF_CO_TRY(const bool redirected, chain.follow(response.status, response.headers, request));
    if (!redirected) co_return response;
    if (!request.body.empty() && !chain.keeps_credentials()) {
      co_return redirect_error(kRedirectRefused, from, "it leads to another origin");
    }
  }
}

Result<void> allow_plain_http(const Url& url) {
  const char* hosts = std::getenv("SKIFF_PLAIN_HTTP_HOSTS");
  if (hosts != nullptr && matches_host_list(url, hosts)) return {};
  return unavailable(fmt::format(
      "refusing to go from HTTPS to plain HTTP; to allow it, add {} to SKIFF_PLAIN_HTTP_HOSTS",
      url.authority()));
}

Result<std::string> take_user_info(std::string& url) {
  const std::string_view authority = written_authority(url);
  const std::size_t at = authority.rfind('@');
  if (at == std::string_view::npos) return std::string();
  const std::string user(authority.substr(0, at));
  url.erase(url.find("://") + 3, at + 1);
  const auto decoded = percent_decode(user.contains(':') ? user : user + ":");
  if (!decoded) return bad_request("invalid user or password for " + url);
  return "Basic " + base64_encode(*decoded);
}

bool same_origin(std::string_view a, std::string_view b) {
  const auto first = Url::parse(a);
  const auto second = Url::parse(b);
  return first && second && first->tls == second->tls && first->port == second->port &&
         iequals(first->host, second->host);
}

}  // namespace skiff::http

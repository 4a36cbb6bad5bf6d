#include "skiff/lib/http/proxy.hpp"

#include <algorithm>
#include <cstdlib>

#include "client/response_reader.hpp"
#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/fixed_proxy.hpp"

namespace skiff::http {
namespace {

AtomicSharedPtr<const std::string> direct_hosts;  // NOLINT: like the environment, of the process

// An IPv4-mapped address counts as the IPv4 address.
std::optional<IpAddress> unmapped_address(std::string_view text) {
  const Result<IpAddress> address = IpAddress::parse(text);
  if (!address) return std::nullopt;
  const auto& b = address->bytes;
  return address->v4_mapped() ? IpAddress{false, {b[12], b[13], b[14], b[15]}} : *address;
}

bool in_cidr(const IpAddress& address, std::string_view cidr) {
  const Result<Prefix> prefix = Prefix::parse(cidr);
  return prefix && prefix->contains(address);
}

// `host` and `entry` are in lower case.
bool matches_entry(std::string_view entry, std::string_view host, std::uint16_t port) {
  if (entry == "*") return true;
  const auto address = unmapped_address(host);
  if (entry.find('/') != std::string_view::npos) return address && in_cidr(*address, entry);
  if (const auto entry_address = unmapped_address(entry)) return entry_address == address;
  const std::size_t colon = entry.rfind(':');
  if (colon != std::string_view::npos && !entry.ends_with(']')) {
    if (entry.substr(colon + 1) != fmt::to_string(port)) return false;
    entry = entry.substr(0, colon);
  }
  if (address) return unmapped_address(trim(entry, "[]")) == address;
  if (entry.starts_with("*.")) entry.remove_prefix(1);
  if (entry.empty() || !host.ends_with(entry)) return false;
  return entry.front() == '.' || host == entry || host[host.size() - entry.size() - 1] == '.';
}

std::string_view proxy_variable(const char* name, const char* lower_case) {
  const char* value = std::getenv(name);
  if (value == nullptr || *value == '\0') value = std::getenv(lower_case);
  return value != nullptr ? value : "";
}

}  // namespace

void allow_proxy(ClientRequest& request) { request.headers.set(std::string(kProxyAllowed), ""); }

void require_proxy(ClientRequest& request, std::string url) {
  request.headers.set(std::string(kProxyAllowed), std::move(url));
}

void set_proxy_exceptions(std::string list) {
  direct_hosts.store(std::make_shared<const std::string>(std::move(list)));
}

std::string proxy_exceptions() {
  const auto list = direct_hosts.load();
  return list ? *list : "";
}

Result<ProxyServer> ProxyServer::parse(std::string_view text) {
  const Error malformed{Code::bad_request, "expected a URL such as http://USER:PASSWORD@HOST:PORT"};
  text = trim(text);
  if (const std::size_t end = text.find("://"); end != std::string_view::npos) {
    if (!iequals(text.substr(0, end), "http")) {
      return Error{Code::bad_request, "only http:// proxies are supported"};
    }
    text.remove_prefix(end + 3);
  }
  ProxyServer proxy;
  if (const std::size_t at = text.rfind('@'); at != std::string_view::npos) {
    const std::string_view user = text.substr(0, at);
    const Result<std::string> decoded = percent_decode(user);
    if (!decoded) return malformed;
    const bool has_password = user.find(':') != std::string_view::npos;
    proxy.authorization = "Basic " + base64_encode(*decoded + (has_password ? "" : ":"));
    text.remove_prefix(at + 1);
  }
  Result<Url> url = Url::parse("http://" + std::string(text));
  if (!url) return malformed;
  proxy.url = std::move(*url);
  return proxy;
}

bool bypasses_proxy(const Url& url, std::string_view no_proxy) {
  const std::string host = lower(url.host);
  const std::string list = "127.0.0.0/8,::1," + lower(no_proxy);
  return host == "localhost" || std::ranges::any_of(split(list, ','), [&](std::string_view entry) {
           return matches_entry(trim(entry), host, url.port);
         });
}

Result<std::optional<ProxyServer>> proxy_for(const Url& url) {
  const char* name = url.tls ? "HTTPS_PROXY" : "HTTP_PROXY";
  const std::string_view value = proxy_variable(name, url.tls ? "https_proxy" : "http_proxy");
  if (value.empty() || bypasses_proxy(url, proxy_variable("NO_PROXY", "no_proxy")) ||
      bypasses_proxy(url, proxy_exceptions())) {
    return std::optional<ProxyServer>();
  }
  SKIFF_TRY(ProxyServer proxy, annotate(ProxyServer::parse(value), name));
  return std::optional<ProxyServer>(std::move(proxy));
}

}  // namespace skiff::http

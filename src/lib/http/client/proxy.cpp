#include "skiff/lib/http/proxy.hpp"

#include <algorithm>
#include <cstdlib>

#include "client/response_reader.hpp"
#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/fixed_proxy.hpp"
#include "url_text.hpp"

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

bool in_cidr(const IpAddress& address, const Prefix& prefix) {
  if (!prefix.address.v4_mapped() || prefix.length < 96) return prefix.contains(address);
  const Result<IpAddress> mapped = IpAddress::parse("::ffff:" + address.to_string());
  return mapped && prefix.contains(*mapped);
}

// Splits "HOST:PORT" and "[HOST]:PORT". Anything else, also "[HOST]", is all host.
std::pair<std::string_view, std::string_view> split_optional_port(std::string_view entry) {
  const std::size_t colon = entry.rfind(':');
  if (colon == std::string_view::npos) return {entry, ""};
  const std::string_view host = entry.substr(0, colon), port = entry.substr(colon + 1);
  if (host.starts_with('[') && host.ends_with(']')) return {host.substr(1, colon - 2), port};
  if (host.find(':') != std::string_view::npos) return {entry, ""};
  return {host, port};
}

// `host` and `entry` are in lower case.
bool matches_entry(std::string_view entry, std::string_view host, std::uint16_t port) {
  if (entry == "*") return true;
  const auto address = unmapped_address(host);
  if (entry.find('/') != std::string_view::npos) {
    const Result<Prefix> prefix = Prefix::parse(entry);
    return address && prefix && in_cidr(*address, *prefix);
  }
  auto [name, entry_port] = split_optional_port(entry);
  if (!entry_port.empty() && entry_port != fmt::to_string(port)) return false;
  const auto entry_address = unmapped_address(name);
  if (address || entry_address) return entry_address == address;
  if (name.starts_with("*.")) name.remove_prefix(1);
  if (name.empty() || !host.ends_with(name)) return false;
  return name.front() == '.' || host == name || host[host.size() - name.size() - 1] == '.';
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

std::string ProxyLogin::authorization() const {
  return "Basic " + base64_encode(user + ":" + password);
}

Result<ProxyServer> ProxyServer::parse(std::string_view text) {
  constexpr std::uint16_t kSocksPort = 1080;
  const Error malformed{Code::bad_request, "expected a URL such as http://USER:PASSWORD@HOST:PORT"};
  text = trim(text);
  std::string scheme = "http";
  if (const std::size_t end = text.find("://"); end != std::string_view::npos) {
    scheme = lower(text.substr(0, end));
    text.remove_prefix(end + 3);
  }
  ProxyServer proxy;
  if (scheme == "socks5" || scheme == "socks5h") {
    proxy.protocol = ProxyProtocol::socks5;
  } else if (scheme != "http" && scheme != "https") {
    return bad_request("only http, https and socks5 proxies are supported");
  }
  if (const std::size_t at = text.rfind('@'); at != std::string_view::npos) {
    std::string_view login = text.substr(0, at);
    const Result<std::string> user = percent_decode(next_token(login, ':'));
    const Result<std::string> password = percent_decode(login);
    if (!user || !password) return malformed;
    proxy.login = {*user, *password};
    text.remove_prefix(at + 1);
  }
  text = text.substr(0, text.find_first_of("/?#"));
  Result<Url> url = Url::parse((scheme == "https" ? "https://" : "http://") + std::string(text));
  if (!url) return malformed;
  proxy.url = std::move(*url);
  if (proxy.protocol == ProxyProtocol::socks5 && split_optional_port(text).second.empty()) {
    proxy.url.port = kSocksPort;
  }
  return proxy;
}

bool matches_host_list(const Url& url, std::string_view list) {
  const std::string host = lower(url.host), entries = lower(list);
  return std::ranges::any_of(split(entries, ','), [&](std::string_view entry) {
    return matches_entry(trim(entry), host, url.port);
  });
}

bool bypasses_proxy(const Url& url, std::string_view no_proxy) {
  return iequals(url.host, "localhost") || matches_host_list(url, "127.0.0.0/8,::1") ||
         matches_host_list(url, no_proxy);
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

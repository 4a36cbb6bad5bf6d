// Outgoing requests through a proxy, configured as for Go programs (package httpproxy):
// HTTP_PROXY for http URLs, HTTPS_PROXY for https URLs, and NO_PROXY, each also in lower case.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/http/client.hpp"

namespace skiff::http {

// The reason of an error if the connection to the proxy could not be opened.
inline constexpr ErrorReason kProxyConnectFailed{"ProxyConnectFailed"};

// Lets the request go through the proxy in this process's environment. Other requests, such as
// probes and those to pods and nodes, always connect directly.
void allow_proxy(ClientRequest& request);

// Sets hosts that are reached directly in addition to NO_PROXY, in the same syntax. They apply to
// all clients of the process. Thread-safe.
void set_proxy_exceptions(std::string list);
std::string proxy_exceptions();

struct ProxyLogin {
  std::string user, password;
  std::string authorization() const;  // the value of Proxy-Authorization
};

enum class ProxyProtocol : std::uint8_t { http, socks5 };

struct ProxyServer {
  ProxyProtocol protocol = ProxyProtocol::http;
  Url url;  // `tls` is set for an https proxy
  std::optional<ProxyLogin> login;

  // Parses "[SCHEME://][USER:PASSWORD@]HOST[:PORT]". The scheme is http (the default), https, or
  // socks5 or socks5h, which are the same. Fails with bad_request. Errors do not contain the
  // credentials.
  static Result<ProxyServer> parse(std::string_view text);
};

// Returns true for localhost, loopback addresses, and URLs that match an entry of the
// comma-separated list: "*", a CIDR, an IP address, "example.com" (with its subdomains) or
// ".example.com" (only its subdomains). Addresses and names may have a port. Pure.
bool bypasses_proxy(const Url& url, std::string_view no_proxy);

// Returns the proxy for `url` according to the environment, or nullopt to connect directly.
Result<std::optional<ProxyServer>> proxy_for(const Url& url);

}  // namespace skiff::http

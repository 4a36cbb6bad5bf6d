#include "client/tunnel.hpp"

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::http {
namespace {

constexpr std::string_view kCheckProxyLogin =
    "; check the user and password in the proxy variable or proxy-url";

// A failure shows when the reply is read.
Task<void> send_to_proxy(Stream* stream, std::string bytes) {
  Outgoing out;
  out.head = std::move(bytes);
  while (stream->write_now(out) == IoStatus::would_block) co_await stream->writable();
}

// RFC 9110 section 9.3.6.
Task<Result<void>> open_http_tunnel(Stream* stream, ProxyServer proxy, Url url) {
  constexpr std::size_t kMaxHeader = 64 * 1024;
  const std::string target = join_host_port(url.host, url.port);
  std::string request = "CONNECT " + target + " HTTP/1.1\r\nHost: " + target + "\r\n";
  if (proxy.login) request += "Proxy-Authorization: " + proxy.login->authorization() + "\r\n";
  co_await send_to_proxy(stream, request + "\r\n");
  // Nothing follows a successful response until the client has begun the TLS handshake.
  std::string header, buffer(1024, '\0');
  while (header.find("\r\n\r\n") == std::string::npos) {
    const IoResult read = co_await stream->read_some(buffer);
    if (read.status != IoStatus::ok || header.size() > kMaxHeader) {
      co_return Error{Code::unavailable, "no valid response to CONNECT"};
    }
    header.append(buffer, 0, read.bytes);
  }
  std::string_view line = header;
  const bool is_http = next_token(line, ' ').starts_with("HTTP/1.");
  const int status = is_http ? parse_integer<int>(line.substr(0, 3)).value_or(0) : 0;
  if (status / 100 == 2) co_return Result<void>();
  co_return unavailable(fmt::format("CONNECT failed with status {}{}", status,
                                    status == 407 ? kCheckProxyLogin : ""));
}

using SocksReply = std::vector<std::uint8_t>;

// Sends `request`, which may be empty, and reads exactly `size` bytes.
Task<Result<SocksReply>> socks_exchange(Stream* stream, std::string request, std::size_t size) {
  co_await send_to_proxy(stream, std::move(request));
  std::string reply(size, '\0');
  for (std::span<char> rest = reply; !rest.empty();) {
    const IoResult read = co_await stream->read_some(rest);
    if (read.status != IoStatus::ok) co_return unavailable("no valid SOCKS5 response");
    rest = rest.subspan(read.bytes);
  }
  co_return SocksReply(reply.begin(), reply.end());
}

constexpr char kSocksVersion = 5;
constexpr std::size_t kMaxSocksField = 255;

std::string socks_field(const std::string& text) { return static_cast<char>(text.size()) + text; }

// RFC 1928 section 3, and RFC 1929.
Task<Result<void>> socks_log_in(Stream* stream, std::optional<ProxyLogin> login) {
  constexpr char kNoLogin = 0, kPassword = 2, kPasswordVersion = 1;
  std::string methods(1, kNoLogin);
  if (login) methods += kPassword;
  SKIFF_CO_TRY(const SocksReply chosen,
               co_await socks_exchange(stream, kSocksVersion + socks_field(methods), 2));
  if (chosen[0] != kSocksVersion) co_return unavailable("no valid SOCKS5 response");
  if (chosen[1] == kNoLogin) co_return Result<void>();
  if (chosen[1] == kPassword && login && login->user.size() <= kMaxSocksField &&
      login->password.size() <= kMaxSocksField) {
    std::string request =
        kPasswordVersion + socks_field(login->user) + socks_field(login->password);
    SKIFF_CO_TRY(const SocksReply verdict, co_await socks_exchange(stream, std::move(request), 2));
    if (verdict[1] == 0) co_return Result<void>();
  }
  co_return unavailable(fmt::format("SOCKS5 authentication failed{}", kCheckProxyLogin));
}

// RFC 1928 sections 4 to 6.
Task<Result<void>> open_socks_tunnel(Stream* stream, ProxyServer proxy, Url url) {
  constexpr char kConnect = 1, kIpv4 = 1, kName = 3, kIpv6 = 4;
  if (url.host.size() > kMaxSocksField) co_return unavailable("the host name is too long");
  SKIFF_CO_CHECK(co_await socks_log_in(stream, proxy.login));
  std::string request{kSocksVersion, kConnect, 0};
  if (const Result<IpAddress> address = IpAddress::parse(url.host)) {
    request += address->v6 ? kIpv6 : kIpv4;
    request.append(address->bytes.begin(), address->bytes.begin() + (address->v6 ? 16 : 4));
  } else {
    request += kName + socks_field(url.host);
  }
  request += {static_cast<char>(url.port >> 8U), static_cast<char>(url.port)};
  // The reply ends with an address and a port. This includes the first byte of that address.
  SKIFF_CO_TRY(const SocksReply reply, co_await socks_exchange(stream, std::move(request), 5));
  if (reply[1] != 0) {
    constexpr std::string_view kCauses[] = {"general failure", "not allowed", "network unreachable",
                                            "host unreachable", "connection refused"};
    const std::size_t cause = reply[1] > std::size(kCauses) ? 0 : reply[1] - 1U;
    co_return unavailable(fmt::format("SOCKS5 error {}: {}", reply[1], kCauses[cause]));
  }
  const std::size_t rest = reply[3] == kIpv4 ? 3 : reply[3] == kIpv6 ? 15 : reply[4];
  SKIFF_CO_CHECK(co_await socks_exchange(stream, "", rest + 2));
  co_return Result<void>();
}

}  // namespace

Task<Result<void>> open_tunnel(Stream* stream, ProxyServer proxy, Url url) {
  const auto open = proxy.protocol == ProxyProtocol::socks5 ? open_socks_tunnel : open_http_tunnel;
  return open(stream, std::move(proxy), std::move(url));
}

}  // namespace skiff::http

// Header filtering and body streaming shared by the reverse proxies.
#include "skiff/lib/http/reverse_proxy.hpp"

#include <netdb.h>

#include <algorithm>
#include <boost/asio/ip/address.hpp>
#include <set>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/header_names.hpp"
#include "sockets.hpp"

namespace skiff::http {
namespace {

constexpr std::string_view kNeverForwarded[] = {"connection",
                                                "content-length",
                                                "expect",
                                                "keep-alive",
                                                "proxy-authenticate",
                                                "proxy-authorization",
                                                "proxy-connection",
                                                "te",
                                                "trailer",
                                                "transfer-encoding",
                                                "upgrade"};

}  // namespace

Headers end_to_end_headers(const Headers& headers) {
  std::set<std::string> named;
  for (std::string_view list : headers.all("Connection")) {
    while (!list.empty()) named.insert(lower(trim(next_token(list, ','))));
  }
  Headers out;
  out.reserve(headers.size() + 8);  // callers add X-Forwarded-* headers
  for (const Headers::Field& field : headers) {
    const auto is_field = [&](std::string_view name) { return same_header_name(name, field.name); };
    if (std::ranges::any_of(kNeverForwarded, is_field)) continue;
    if (!named.empty() && named.contains(lower(field.name))) continue;
    out.add(field.name, field.value);
  }
  return out;
}

Task<Result<void>> send_rest(ResponseStream* response, Exchange* exchange) {
  for (;;) {
    auto part = co_await response->read();
    if (!part) {
      exchange->abort();
      co_return part.error();
    }
    if (part->empty()) co_return Result<void>();
    SKIFF_CO_CHECK(co_await exchange->write({std::move(*part)}));
  }
}

bool is_allowed_destination(const std::string& text) {
  boost::system::error_code malformed;
  const auto address = asio::ip::make_address(text, malformed);
  if (malformed || address.is_loopback() || address.is_unspecified() || address.is_multicast()) {
    return false;
  }
  if (address.is_v4()) return address.to_v4().to_uint() >> 16U != 0xa9fe;  // 169.254.0.0/16
  return !address.to_v6().is_link_local() && !address.to_v6().is_v4_mapped();
}

Result<std::vector<std::string>> resolve_addresses(const std::string& host) {
  SKIFF_TRY(const std::vector<Endpoint> endpoints, resolve(host, 0));
  std::vector<std::string> out;
  for (const Endpoint& endpoint : endpoints) out.push_back(endpoint.address().to_string());
  return out;
}

}  // namespace skiff::http

// Header filtering and body streaming shared by the reverse proxies.
#include "skiff/lib/http/reverse_proxy.hpp"

#include <algorithm>
#include <set>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/body_guard.hpp"
#include "skiff/lib/http/header_names.hpp"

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
  const auto is_never_forwarded = [](std::string_view name) {
    return std::ranges::any_of(
        kNeverForwarded, [&](std::string_view other) { return same_header_name(other, name); });
  };
  std::set<std::string> named;
  for (const Headers::Field& field : headers) {
    if (!iequals(field.name, "Connection")) continue;
    for (std::string_view list = field.value; !list.empty();) {
      const std::string_view name = trim(next_token(list, ','));
      if (!is_never_forwarded(name)) named.insert(lower(name));
    }
  }
  Headers out;
  out.reserve(headers.size() + 8);  // callers add X-Forwarded-* headers
  for (const Headers::Field& field : headers) {
    if (is_never_forwarded(field.name)) continue;
    if (!named.empty() && named.contains(lower(field.name))) continue;
    out.add(field.name, field.value);
  }
  return out;
}

Task<Result<void>> send_rest(ResponseStream* response, Exchange* exchange) {
  const AbortIfCanceled guard(*exchange);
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

}  // namespace skiff::http

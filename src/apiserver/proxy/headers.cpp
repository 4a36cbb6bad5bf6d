#include "proxy/headers.hpp"

#include "skiff/base/text.hpp"
#include "skiff/http/reverse_proxy.hpp"
#include "skiff/http/websocket.hpp"

namespace skiff::apiserver {
namespace {

bool is_one_of(std::string_view name, std::initializer_list<std::string_view> names) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

}  // namespace

http::Headers forwarded_request_headers(const http::Request& request) {
  http::Headers out;
  for (const http::Headers::Field& f : http::end_to_end_headers(request.headers)) {
    const std::string name = lower(f.name);
    const bool ours = is_one_of(name, {"authorization", "x-forwarded-uri", "x-forwarded-for"}) ||
                      name.starts_with("impersonate-") || name.starts_with("x-remote-");
    if (!ours) out.add(f.name, f.value);
  }
  std::string through(request.headers.get("X-Forwarded-For"));
  if (!through.empty()) through += ", ";
  out.add("X-Forwarded-For", through + request.connection->peer_address);
  if (http::is_upgrade_request(request)) {
    out.add("Upgrade", std::string(request.headers.get("Upgrade")));
  }
  return out;
}

http::Response forwarded_response_headers(const http::ResponseStream& response) {
  http::Response out;
  out.status = response.status();
  out.compressible = false;
  out.patient = true;
  for (const http::Headers::Field& f : http::end_to_end_headers(response.headers())) {
    const std::string name = lower(f.name);
    // The API server controls the CORS headers.
    const bool ours =
        is_one_of(name, {"date", "audit-id", "access-control-allow-credentials",
                         "access-control-allow-headers", "access-control-allow-methods",
                         "access-control-allow-origin"});
    if (!ours) out.headers.add(f.name, f.value);
  }
  return out;
}

}  // namespace skiff::apiserver

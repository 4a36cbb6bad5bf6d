#include "request/context.hpp"

#include <set>

#include "authn/authenticate.hpp"
#include "serializer/negotiation.hpp"
#include "serializer/protobuf.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

// RFC 7234 section 5.5: 299 is "Miscellaneous Persistent Warning".
std::string warning_header(std::string_view text) {
  std::string out = "299 - \"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  out += '"';
  return out;
}

bool has_control_character(std::string_view text) {
  unsigned char previous = 0;
  return std::ranges::any_of(text, [&](unsigned char c) {
    const bool is_c1 = std::exchange(previous, c) == 0xC2 && c < 0xA0;
    return c < 0x20 || c == 0x7F || is_c1;
  });
}

// Drops duplicates and, as upstream, warnings with control characters. If the total exceeds 4 KB,
// truncates each to 256 bytes and omits the last ones.
void add_warnings(const std::vector<std::string>& warnings, http::Headers& headers) {
  constexpr std::size_t kMaxTotalBytes = 4096, kMaxBytesEach = 256;
  std::size_t total = 0, written = 0;
  std::set<std::string_view> pending(warnings.begin(), warnings.end());
  std::erase_if(pending, has_control_character);
  for (const std::string_view text : pending) total += text.size();
  for (std::string_view text : warnings) {
    if (pending.erase(text) == 0 || text.empty() || written >= kMaxTotalBytes) continue;
    if (total > kMaxTotalBytes) text = text.substr(0, kMaxBytesEach);
    while (!api::is_utf8(text)) text.remove_suffix(1);
    written += text.size();
    headers.add("Warning", warning_header(text));
  }
}

// Logs the response with its audit ID: internal errors as warnings, all others at debug level.
void log_response(const Context& c, const http::Response& response) {
  constexpr int kInternalError = 500;
  // A response that has no body yet is being proxied. Every agent polls the health endpoints.
  const bool failed =
      response.status == kInternalError && !response.body.empty() && !is_public_path(c.info.path);
  const log::Level level = failed ? log::Level::warn : log::Level::debug;
  if (!log::enabled(level)) return;
  // The body is a Status, or plain text from a kubelet.
  constexpr std::size_t kMax = 1000;
  std::string reason = failed ? http::join(response.body) : "";
  const auto status =
      reason.starts_with(protobuf::kMagic) ? protobuf::parse_body(reason) : api::parse_json(reason);
  reason = status ? api::metav1::Status(*status).message() : reason.substr(0, kMax);
  log::write(level, "apiserver", failed ? "request failed" : "request completed",
             {{"request", c.audit_id},
              {"user", c.user ? c.user->name : ""},
              {"verb", c.info.verb.substr(0, kMax)},
              {"path", c.info.path.substr(0, kMax)},
              {"status", response.status},
              {"error", reason}});
}

bool is_in_built_in_group(std::string_view path) {
  const std::vector<std::string_view> parts = split_nonempty(path, "/");
  if (parts.size() < 2) return false;
  const auto has_group = [&](const api::Resource& r) { return r.group == parts[1]; };
  return parts[0] == "api" ||
         (parts[0] == "apis" && std::ranges::any_of(api::resources(), has_group));
}

}  // namespace

registry::Target target_of(const Context& c) {
  return {c.resource, c.info.ns, c.info.name, c.info.subresource};
}

Attributes attributes_of(const Context& c) {
  if (c.route_attributes) return *c.route_attributes;
  Attributes a;
  a.verb = c.info.verb;
  a.is_resource = c.info.is_resource;
  a.group = c.info.group;
  a.resource = c.info.resource;
  a.subresource = c.info.subresource;
  a.ns = c.info.ns;
  a.name = c.info.name;
  a.path = c.info.path;
  a.version = c.info.version;
  // A WebSocket starts with a GET, but read permission must not grant access to a pod (KEP-4006).
  const bool enters_pod =
      a.subresource == "exec" || a.subresource == "attach" || a.subresource == "portforward";
  if (enters_pod && a.group.empty() && a.resource == "pods") a.verb = "create";
  a.narrow(c.request.query.get("labelSelector"), c.request.query.get("fieldSelector"));
  return a;
}

http::Response json_text_response(std::string text) {
  return http::Response::make(200, "application/json", {http::Buffer(std::move(text))});
}

void finish_response(Context& c, http::Response& response) {
  if (c.flow_schema && !c.flow_schema->rules.uid.empty()) {
    response.headers.add("X-Kubernetes-PF-FlowSchema-UID", c.flow_schema->rules.uid);
    response.headers.add("X-Kubernetes-PF-PriorityLevel-UID", c.flow_schema->level->uid);
  }
  response.headers.add("Audit-Id", c.audit_id);
  if (!response.headers.has("Cache-Control")) {
    response.headers.add("Cache-Control", "no-cache, private");
  }
  // As upstream, because HTTP/2 is costly to serve (CVE-2023-44487). The server sends GOAWAY.
  const bool is_http2 = c.request.version == http::Version::http2;
  if (is_http2 && (!c.real_user || c.real_user == Authenticator::anonymous()))
    response.headers.set("Connection", "close");
  if (c.stale) {
    response.headers.add("Skiff-Stale", "true");
    c.warnings.emplace_back("this response may be stale: the server has no quorum");
  }
  add_warnings(c.warnings, response.headers);
  log_response(c, response);
}

http::Response error_response(const Context& c, const Error& error) {
  if (error.reason == kUnknownPath && !is_in_built_in_group(c.info.path))
    return http::Response::text(404, "404 page not found\n");
  http::Response response = status_response(error);
  if (const auto form = negotiate(c.request, false, true)) {
    response.body = encode_as(*form, std::move(response.body));
    response.headers.set("Content-Type", std::string(form->content_type()));
  }
  return response;
}

Task<void> reject(std::unique_ptr<Context> c, http::Exchange* exchange, Error reason) {
  http::Response rejection = error_response(*c, reason);
  // On a new connection, a load balancer can choose a server that is able to serve the watch.
  if (reason.code == Code::unavailable && c->info.verb == "watch") {
    rejection.headers.add("Connection", "close");
  }
  finish_response(*c, rejection);
  exchange->respond(std::move(rejection));
  co_return;
}

}  // namespace skiff::apiserver

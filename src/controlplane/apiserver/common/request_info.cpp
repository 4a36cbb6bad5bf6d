#include "common/request_info.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"

namespace skiff::apiserver {
namespace {

std::string_view verb_of(const http::Request& request, const RequestInfo& info) {
  const bool named = !info.name.empty();
  switch (request.method) {
    case http::Method::get:
    case http::Method::head:
      if (info.is_watch_path || (!named && http::is_on(request.query, "watch"))) return "watch";
      return named ? "get" : "list";
    case http::Method::post:
      return "create";
    case http::Method::put:
      return "update";
    case http::Method::patch:
      return "patch";
    case http::Method::delete_:
      return named ? "delete" : "deletecollection";
    default:
      return "";
  }
}

}  // namespace

RequestInfo parse_request(const http::Request& request) {
  RequestInfo info;
  info.path = request.path;
  std::vector<std::string_view> parts = split_nonempty(info.path, "/");
  std::size_t at = 0;
  if (parts.size() >= 3 && parts[0] == "api") {
    info.version = parts[1];
    at = 2;
  } else if (parts.size() >= 4 && parts[0] == "apis") {
    info.group = parts[1];
    info.version = parts[2];
    at = 3;
  } else {
    info.verb = lower(request.method_name);
    return info;
  }
  info.is_resource = true;
  info.is_watch_path = parts[at] == "watch" && parts.size() > at + 1;
  if (info.is_watch_path) ++at;
  // namespaces/NS/RESOURCE/..., but namespaces/NAME and its own subresources are that resource.
  const bool in_namespace = parts.size() > at + 2 && parts[at] == "namespaces" &&
                            parts[at + 2] != "status" && parts[at + 2] != "finalize";
  if (in_namespace) {
    info.ns = parts[at + 1];
    at += 2;
  }
  info.resource = parts[at];
  if (parts.size() > at + 1) info.name = parts[at + 1];
  if (parts.size() > at + 2) info.subresource = parts[at + 2];
  for (std::size_t i = at + 3; i < parts.size(); ++i) {
    info.rest += '/';
    info.rest += parts[i];
  }
  info.verb = verb_of(request, info);
  return info;
}

bool is_public_path(std::string_view path) {
  constexpr std::string_view kPublicPaths[] = {"/healthz", "/livez", "/readyz", "/version"};
  while (path.size() > 1 && path.ends_with('/')) path.remove_suffix(1);
  return std::ranges::find(kPublicPaths, path) != std::end(kPublicPaths);
}

bool is_review(const api::Resource& resource) {
  return resource.group == "authorization.k8s.io" || resource.group == "authentication.k8s.io";
}

bool allows_stale(const http::Request& request) {
  return request.headers.get("Skiff-Allow-Stale") == "true";
}

bool is_large_body(const http::Request& request) {
  constexpr std::size_t kLargeBodyBytes = 32 * 1024;
  const std::string& body = request.body;
  const std::string_view type = request.headers.get("Content-Type");
  const bool yaml_aliases =
      type != "application/json" && type != "application/vnd.kubernetes.protobuf" &&
      body.find('&') != std::string::npos && body.find('*') != std::string::npos;
  return yaml_aliases || body.size() > kLargeBodyBytes;
}

Result<std::optional<std::int64_t>> integer_parameter(const http::Query& query,
                                                      std::string_view name) {
  const std::string* text = query.find(name);
  if (!text) return std::optional<std::int64_t>();
  if (const auto value = parse_integer<std::int64_t>(*text)) return value;
  return bad_request("strconv.ParseInt: parsing \"" + *text + "\": invalid syntax (" +
                     std::string(name) + ")");
}

bool matches_or_wildcard(const std::vector<std::string>& list, std::string_view what) {
  return contains(list, what) || contains(list, "*");
}

bool url_matches(const std::vector<std::string>& list, std::string_view path) {
  return std::ranges::any_of(list, [&](std::string_view url) {
    return url == path || (url.ends_with('*') && path.starts_with(url.substr(0, url.size() - 1)));
  });
}

}  // namespace skiff::apiserver

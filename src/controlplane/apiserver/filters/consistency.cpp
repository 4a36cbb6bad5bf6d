#include "filters/consistency.hpp"

#include <algorithm>

#include "handlers/reviews.hpp"
#include "proxy/kubelet_client.hpp"

namespace skiff::apiserver {
namespace {

bool is_read_method(const Context& c) {
  return c.request.method == http::Method::get || c.request.method == http::Method::head;
}

bool is_discovery_path(std::string_view path) {
  return path == "/" || path.starts_with("/api") || path.starts_with("/openapi");
}

bool has_subject(const Context& c, Route::Subject subject) {
  return c.route && c.route->subject == subject;
}

bool reads_state(const Context& c) {
  return has_subject(c, Route::Subject::cluster) || (c.info.is_resource && is_read_method(c));
}

// Whether the request goes to the write pipeline, which either commits it or catches up itself.
bool is_plain_write(registry::Catalog& catalog, const Context& c) {
  const RequestInfo& info = c.info;
  const api::ResourcePtr resource = catalog.find(info.group, info.version, info.resource);
  if (!resource || is_review(*resource)) return false;
  const std::string& sub = info.subresource;
  return sub.empty() || (resource->subresource(sub) && !is_connect_subresource(sub));
}

}  // namespace

Freshness freshness_of(const registry::Registry& registry, const Context& c) {
  if (reads_state(c)) {
    if (allows_stale(c.request)) return Freshness::preferred;
    const http::Query& query = c.request.query;
    const bool versioned = c.info.is_resource && query.get("continue").empty() &&
                           !registry.needs_catch_up(query.get("resourceVersion"));
    return versioned ? Freshness::optional : Freshness::required;
  }
  if (c.info.is_resource) return Freshness::optional;
  // Health, metrics and status describe this server, and are needed most during an outage.
  const bool about_cluster =
      is_discovery_path(c.info.path) || has_subject(c, Route::Subject::local_copy);
  return about_cluster ? Freshness::preferred : Freshness::optional;
}

bool has_credentials(const http::Request& request) {
  return request.headers.has("Authorization") ||
         (request.connection && (request.connection->client_certificate ||
                                 !request.connection->unverified_chain_pem.empty()));
}

bool may_skip_barrier(registry::Registry& registry, const Context& c) {
  if (c.info.is_resource && !is_read_method(c)) return is_plain_write(registry.catalog(), c);
  if (!reads_state(c) && !has_subject(c, Route::Subject::local_copy)) return true;
  // Anyone else's token or role may have been revoked on the other servers.
  const std::vector<std::string>& groups = c.user->groups;
  if (std::ranges::find(groups, "system:masters") == groups.end()) return false;
  // An impersonator needs a role as well.
  if (c.user != c.real_user) return false;
  const RequestInfo& info = c.info;
  return !info.is_resource || registry.catalog().find(info.group, info.version, info.resource);
}

}  // namespace skiff::apiserver

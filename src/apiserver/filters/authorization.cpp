#include "filters/authorization.hpp"

#include "filters/authentication.hpp"

namespace skiff::apiserver {

Attributes attributes_of(const Context& c) {
  if (c.history) return c.history->attributes;
  Attributes a;
  a.verb = c.info.verb;
  a.is_resource = c.info.is_resource;
  a.group = c.info.group;
  a.resource = c.info.resource;
  a.subresource = c.info.subresource;
  a.ns = c.info.ns;
  a.name = c.info.name;
  a.path = c.info.path;
  // A WebSocket starts with a GET, but read permission must not grant access to a pod (KEP-4006).
  const bool enters =
      a.subresource == "exec" || a.subresource == "attach" || a.subresource == "portforward";
  if (enters && a.group.empty() && a.resource == "pods") a.verb = "create";
  a.narrow(c.request.query.get("labelSelector"), c.request.query.get("fieldSelector"));
  return a;
}

Result<void> authorize_request(Context& c, AccessChecks& checks) {
  if (!c.info.is_resource && is_public_path(c.info.path)) return {};
  return checks.require(*c.user, attributes_of(c), &c.reason);
}

}  // namespace skiff::apiserver

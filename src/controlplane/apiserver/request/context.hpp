// The per-request state that filters fill in and handlers read, and what all responses share.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "authn/legacy_tokens.hpp"
#include "authn/request_header.hpp"
#include "common/request_info.hpp"
#include "common/status.hpp"
#include "flowcontrol/flow_control.hpp"
#include "request/request_activity.hpp"
#include "skiff/controlplane/apiserver/attributes.hpp"

namespace skiff::apiserver {

using registry::UserPtr;

class AuditEntry;

// Per-request state. Freed when a watch starts, since that may last for days.
struct Context {
  http::Request request;
  http::Exchange* exchange = nullptr;  // set once the request is authorized
  TimePoint received;
  TimePoint deadline = TimePoint::max();  // see ?timeout=; none if it is long-running
  Duration waited{};  // in the queues of flow control, and for admission webhooks
  RequestInfo info;
  const Route* route = nullptr;  // null for other paths
  // The result of route->attributes, kept so that the route can serve what was authorized.
  std::unique_ptr<const Attributes> route_attributes;
  UserPtr user;       // the effective user
  UserPtr real_user;  // the authenticated user; differs only with Impersonate-User
  const RequestHeaderAuthenticator* request_header = nullptr;  // null if none is configured
  LegacyTokenUse legacy_token;
  std::string_view impersonation_constraint;  // the verb that allowed a constrained impersonation
  std::string reason;                         // the authorizer's reason for its decision, if any
  struct {                                    // of the last check, for its metrics
    Duration authentication{}, authorization{};
    Decision decision = Decision::no_opinion;
  } access;
  api::ResourcePtr resource;
  FlowControl::SchemaPtr flow_schema;  // null: it is not classified
  // Set if the request was authorized without a read barrier: see registry::WriteContext.
  std::function<Task<Result<void>>()> recheck_access;
  bool stale = false;  // served from the local copy because there is no quorum
  std::vector<std::string> warnings;
  std::string audit_id;
  AuditEntry* audit = nullptr;              // null if not audited
  std::optional<RequestActivity> activity;  // once it is authorized, except for a public path
};

registry::Target target_of(const Context& c);
// What the request has to be authorized for.
Attributes attributes_of(const Context& c);

// Adds the audit ID, flow control, cache and warning headers, and logs the request. Call once,
// before the response header is sent.
void finish_response(Context& c, http::Response& response);

// Returns `error` as a Status, in the encoding that the request prefers. As upstream, an unknown
// path outside the built-in API groups gets plain text.
http::Response error_response(const Context& c, const Error& error);

// Responds with error_response().
Task<void> reject(std::unique_ptr<Context> c, http::Exchange* exchange, Error reason);

}  // namespace skiff::apiserver

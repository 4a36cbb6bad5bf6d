// The per-request state that filters fill in and handlers read, and what all responses share.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "authz/attributes.hpp"
#include "flowcontrol/flow_control.hpp"
#include "request_info.hpp"
#include "status.hpp"

namespace skiff::apiserver {

using registry::UserPtr;

// The objects that a request to /skiff/v1/history selects. Parsed once, so that the handler serves
// exactly what was authorized.
struct HistoryRequest {
  Attributes attributes;
  Result<registry::Target> target;  // an error is reported only after authorization
};

// Per-request state. Freed when a watch starts, since that may last for days.
struct Context {
  http::Request request;
  TimePoint received;
  RequestInfo info;
  std::unique_ptr<const HistoryRequest> history;  // null for other paths
  UserPtr user;                                   // the effective user
  UserPtr real_user;   // the authenticated user; differs only with Impersonate-User
  std::string reason;  // the authorizer's reason for allowing it, if any
  api::ResourcePtr resource;
  FlowControl::SchemaPtr flow;  // null: it is not classified
  // Set if the request was authorized without a read barrier: see registry::WriteContext.
  std::function<Task<Result<void>>()> recheck_access;
  bool stale = false;  // served from the local copy because there is no quorum
  std::vector<std::string> warnings;
  std::string audit_id;
  registry::AuditAnnotations* audit = nullptr;  // null if not audited
};

registry::Target target_of(const Context& c);

// Adds the audit ID, flow control, cache and warning headers, and logs the request. Call once,
// before the response header is sent.
void finish_response(Context& c, http::Response& response);

// Responds with `reason` as a Status.
Task<void> reject(std::unique_ptr<Context> c, http::Exchange* exchange, Error reason);

inline http::Response json_text_response(std::string text) {
  http::Buffers body;
  body.emplace_back(std::move(text));
  return http::Response::make(200, "application/json", std::move(body));
}

}  // namespace skiff::apiserver

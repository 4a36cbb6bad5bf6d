// What a request asks for: its verb and resource (upstream: RequestInfo), and other properties.
#pragma once

#include <string>

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

struct RequestInfo {
  bool is_resource = false;
  bool is_watch_path = false;  // .../watch/..., the legacy form of ?watch=1
  // get, list, watch, create, update, patch, delete, deletecollection; for other paths the method
  // in lower case.
  std::string verb;
  std::string group;
  std::string version;
  std::string resource;
  std::string ns;
  std::string name;
  std::string subresource;
  std::string rest;  // below a proxy subresource
  std::string path;
};

RequestInfo parse_request(const http::Request& request);

// Returns true if `path` allows anonymous access.
bool is_public_path(std::string_view path);

// Whether this is a TokenReview, SubjectAccessReview or the like, which is answered but not stored.
bool is_review(const api::Resource& resource);

// Whether the client accepts the local copy if there is no quorum.
bool allows_stale(const http::Request& request);

// Whether parsing a request body may take long enough to belong on a worker thread.
bool is_large_body(const http::Request& request);

// The value of an integer query parameter; nullopt if it is absent, bad_request if it is malformed.
Result<std::optional<std::int64_t>> integer_parameter(const http::Query& query,
                                                      std::string_view name);

// For the rules of roles, webhooks and policies. Whether `list` has `what` or "*".
bool matches_or_wildcard(const std::vector<std::string>& list, std::string_view what);
// Whether `list` has `path`, or a prefix of it that is followed by '*'.
bool url_matches(const std::vector<std::string>& list, std::string_view path);

}  // namespace skiff::apiserver

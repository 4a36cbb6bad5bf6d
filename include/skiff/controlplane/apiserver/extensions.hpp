// What a feature can add to the API server besides admission plugins: routes, and permissions that
// depend on the object that is written. Everything here runs on the server's event loop.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/controlplane/apiserver/attributes.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::apiserver {

// An authorized request to a Route. Valid until Route::serve() has ended.
class RouteCall {
 public:
  virtual const http::Request& request() const = 0;
  // What the request was authorized for.
  virtual const Attributes& attributes() const = 0;
  // Fails with Code::forbidden unless the user has this further permission.
  virtual Task<Result<void>> authorize(Attributes attributes) = 0;
  // Returns the revision after which the user may see changes of the objects that attributes()
  // select, or 0 for all. Before it, their namespace's name belonged to another namespace.
  virtual Task<Result<store::Revision>> visible_after() = 0;

  // Adds a Warning header to the response.
  virtual void warn(std::string message) = 0;
  // Call at most one of these two. They add the headers that all responses have. The body of a
  // stream is written to exchange().
  virtual void respond(http::Response response) = 0;
  virtual Task<Result<void>> start_stream(http::Response header) = 0;
  virtual http::Exchange& exchange() = 0;

 protected:
  ~RouteCall() = default;
};

// A path outside the Kubernetes API. Its requests are authenticated, authorized and audited like
// all others. They are exempt from API Priority and Fairness, so a route limits its own work.
struct Route {
  // What a response describes. With several servers, this decides what happens without a quorum.
  enum class Subject : std::uint8_t {
    server,      // always served
    cluster,     // unavailable, unless a member of system:masters sends Skiff-Allow-Stale
    local_copy,  // served to members of system:masters only, and marked as stale
  };

  std::string path;
  Subject subject = Subject::server;
  bool allows_post = false;  // besides GET and HEAD
  // Returns what to authorize, for a request that is not authenticated yet. If empty, the path is
  // authorized as a non-resource URL.
  std::function<Attributes(const http::Request&)> attributes;
  // Responds, or returns an error, which is sent as a Status unless a response has begun.
  std::function<Task<Result<void>>(RouteCall*)> serve;
};

struct RequiredPermission {
  Attributes attributes;
  std::string reason;  // precedes the authorizer's message in a refusal
};

// Returns the permissions that a user needs for a create or update, because a privileged component
// will act on the object. An update of only finalizers and owner references needs none of them.
using PermissionRule =
    std::function<std::vector<RequiredPermission>(const registry::AdmissionRequest&)>;

// Whether every node may read this object, although none of its pods refers to it. `resource` is
// "secrets" or "configmaps".
using NodeReadRule =
    std::function<bool(std::string_view resource, const std::string& ns, const std::string& name)>;

// Returns 200 with the content type application/json.
http::Response json_text_response(std::string text);

}  // namespace skiff::apiserver

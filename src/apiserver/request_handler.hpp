// The API server's request handlers and their shared state.
#pragma once

#include <map>

#include "admission/admission.hpp"
#include "aggregator/aggregator.hpp"
#include "aggregator/remote_discovery.hpp"
#include "authn/authenticate.hpp"
#include "authz/authorizer.hpp"
#include "flowcontrol/flow_control.hpp"
#include "handlers/discovery.hpp"
#include "handlers/resource_metrics.hpp"
#include "handlers/watch_throttle.hpp"
#include "openapi/openapi.hpp"
#include "proxy/links.hpp"
#include "request_info.hpp"
#include "serializer/event_cache.hpp"
#include "serializer/negotiation.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/apiserver/apiserver.hpp"
#include "status.hpp"

namespace skiff::apiserver {

// The objects that a request to /skiff/v1/history selects. Parsed once, so that the handler serves
// exactly what was authorized.
struct HistoryRequest {
  Attributes attributes;
  Result<registry::Target> target;  // an error is reported only after authorization
};

// Per-request state. Freed when a watch starts, since that may last for days.
struct Context {
  http::Request request;
  RequestInfo info;
  std::unique_ptr<const HistoryRequest> history;  // null for other paths
  UserPtr user;                                   // the effective user
  UserPtr real_user;   // the authenticated user; differs only with Impersonate-User
  std::string reason;  // the authorizer's reason for allowing it, if any
  api::ResourcePtr resource;
  FlowControl::SchemaPtr flow;  // null: it is not classified
  std::vector<std::string> warnings;
  std::string audit_id;
  registry::AuditAnnotations* audit = nullptr;  // null if not audited
};

class AuditEntry;    // audit.hpp
class WatchSession;  // watch_stream.cpp

class RequestHandler {
 public:
  RequestHandler(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                 Options options);
  ~RequestHandler();
  RequestHandler(const RequestHandler&) = delete;
  RequestHandler& operator=(const RequestHandler&) = delete;

  Task<void> handle(http::Request request, http::Exchange& exchange);
  http::Authentication authenticate(const http::Request& header);
  void set_ready(bool ready) noexcept { ready_ = ready; }
  void start(TaskGroup& group);
  void mount(std::string prefix, http::Handler* handler) {
    mounts_.emplace_back(std::move(prefix), handler);
  }
  void set_front_proxy(http::TlsIdentity identity) {
    aggregator_.set_front_proxy(std::move(identity));
  }

 private:
  // request_handler.cpp
  Task<http::Response> answer(Context* c);
  Result<void> identify(Context& c);
  // Applies impersonation, which sets c.user, and authorizes the request.
  Result<void> authorize(Context& c, AccessChecks& checks);
  // Continues after authorization, whatever its result.
  Task<void> proceed(std::unique_ptr<Context> context, http::Exchange* exchange, TimePoint begin,
                     Result<void> allowed);
  // Waits for a seat for the request, if it has to.
  Task<Result<FlowControl::Seat>> acquire_seat(Context* c);
  Task<void> serve_non_resource(std::unique_ptr<Context> c, http::Exchange* exchange,
                                TimePoint begin);
  void measure(int status, const Context& c, Duration took);
  bool is_streamed(const Context& c) const;
  void warn_about_deprecation(Context& c) const;
  Task<void> stream(std::unique_ptr<Context> c, http::Exchange* exchange);
  Task<void> reject(std::unique_ptr<Context> c, http::Exchange* exchange, Error reason);
  void finish(Context& c, http::Response& response);
  Attributes attributes_of(const Context& c) const;
  Result<UserPtr> impersonate(const Context& c, const UserPtr& real, AccessChecks& checks);

  // filters.cpp
  Task<void> authenticate_and_authorize(std::unique_ptr<Context> context, http::Exchange* exchange,
                                        TimePoint begin);
  Task<Result<void>> authenticate_remote(Context* c);
  std::unique_ptr<AuditEntry> audit(const Context& c, const Result<void>& allowed) const;
  Task<void> with_audit(std::unique_ptr<Context> context, http::Exchange* exchange, TimePoint begin,
                        Result<void> allowed, std::unique_ptr<AuditEntry> entry);

  // handlers/non_resource.cpp
  // `documents`: OpenAPI v2 of aggregated API servers.
  Result<http::Response> serve_non_resource_path(Context& c, std::vector<api::Value> documents);
  http::Response version(const Context& c) const;
  http::Response health(const Context& c, std::string_view kind) const;

  // resources.cpp
  Task<http::Response> resource_request(Context* c);
  Task<Result<http::Response>> read(Context* c);
  Task<Result<http::Response>> write(Context* c);
  Task<Result<http::Response>> remove(Context* c);
  Result<http::Response> respond(Context& c, const registry::Written& written) const;
  Result<ResponseFormat> response_format(const Context& c) const;
  Result<registry::WriteContext> write_context(Context& c, std::string_view options_kind) const;
  registry::Target target_of(const Context& c) const;
  Result<http::Response> component_statuses(Context& c) const;

  // handlers/metrics_api.cpp
  Task<Result<http::Response>> usage(Context* c);

  // reviews.cpp
  bool is_review(const api::Resource& resource) const;
  Task<Result<http::Response>> review(Context* c);
  Task<Result<api::Value>> token_review(api::Value doc);
  Task<Result<api::Value>> access_review(const Context* c, api::Value doc);
  Result<api::Value> rules_review(const Context& c, api::Value doc);

  // handlers/watch_stream.cpp
  // Sends the response header. Call run_watch() next, unless the result is null.
  Task<Result<std::shared_ptr<WatchSession>>> begin_watch(Context* c, http::Exchange* exchange);
  static Task<void> run_watch(WatchSession* session);
  // handlers/skiff_api.cpp, handlers/state_export.cpp
  Task<void> serve_skiff_path(Context* c, http::Exchange* exchange);
  Task<Result<http::Response>> history(Context* c);
  Task<void> drop_forbidden_changes(Context* c, std::vector<registry::Change>* changes);
  http::Response store_status() const;
  Task<Result<http::Response>> snapshots(Context* c);
  Task<Result<void>> stream_snapshot(Context* c, http::Exchange* exchange);
  Task<Result<void>> stream_state(Context* c, http::Exchange* exchange);
  // pod_log.cpp
  Task<Result<void>> pod_log(Context* c, http::Exchange* exchange);
  Task<Result<void>> log_in_messages(Context* c, http::ResponseStream* log,
                                     http::Exchange* exchange);

  // handlers/kubelet_client.cpp
  // Returns https://ADDRESS:PORT of the kubelet for a node or a pod.
  Result<std::string> kubelet_url(const std::string& node_name) const;
  Result<std::string> kubelet_url_of(const api::Value& pod) const;

  // handlers/connect.cpp
  // Frees `context` when it is no longer needed.
  Task<Result<void>> connect(std::unique_ptr<Context>* context, http::Exchange* exchange);
  Task<Result<void>> admit_connection(Context* c);
  Result<std::string> connect_url(const Context& c) const;
  Task<Result<void>> forward_error(Context* c, http::ResponseStream* response,
                                   http::Exchange* exchange);
  Task<Result<void>> join_upgrade(std::unique_ptr<Context>* context,
                                  std::unique_ptr<http::ResponseStream> response,
                                  http::Exchange* exchange);

  // aggregator/proxy.cpp
  // Returns the aggregated APIService for the request, or null if it is served locally.
  ApiServicePtr is_aggregated(const RequestInfo& info);
  Task<void> forward_request(std::unique_ptr<Context> context, http::Exchange* exchange,
                             ApiServicePtr service);
  Task<Result<void>> delegate(std::unique_ptr<Context>* context, http::Exchange* exchange,
                              ApiServicePtr service);

  // proxy.cpp
  Task<Result<void>> proxy(std::unique_ptr<Context>* context, http::Exchange* exchange);
  Task<Result<void>> forward_response(std::unique_ptr<http::ResponseStream> response,
                                      http::Response head, ProxyLocation place,
                                      http::Exchange* exchange);
  // Returns the proxy target for a pod, Service or node: "http://10.42.0.7:80".
  Result<std::string> pod_url(const Context& c) const;
  Result<std::string> service_url(const Context& c) const;
  Result<std::string> node_url(const Context& c, http::Client** client);
  bool is_pods_address(const std::string& ns, const api::Value& address) const;
  http::Client& pod_client();

  Env env_;
  registry::Registry& registry_;
  ServiceAccountTokens* tokens_;
  Options options_;
  Authenticator authenticator_;
  Authorizer authorizer_;
  AdmissionChain admission_;
  FlowControl flow_control_;
  Aggregator aggregator_;
  RemoteDiscovery remote_discovery_;
  Discovery discovery_;
  OpenApi openapi_;
  Usage usage_;
  std::vector<std::pair<std::string, http::Handler*>> mounts_;  // by path prefix
  bool ready_ = false;
  WatchThrottle watch_throttle_;
  EventCache protobuf_events_;
  struct RequestMetrics {
    metrics::Histogram* durations = nullptr;
    std::map<int, metrics::Counter*> requests;  // by status
  };
  std::map<std::string, RequestMetrics> measured_;  // by verb
  metrics::Gauge* watchers_ = nullptr;
  std::unique_ptr<http::Client> pod_client_;  // made when it is first needed
};

// Returns true if `path` allows anonymous access.
bool is_public_path(std::string_view path);
// Whether `path` is one of skiff's own.
bool is_own_path(std::string_view path);
// Null unless `request` is for /skiff/v1/history.
std::unique_ptr<const HistoryRequest> parse_history_request(registry::Catalog& catalog,
                                                            const http::Request& request);
// Returns the field manager: ?fieldManager, or the User-Agent's prefix. Validated as upstream.
Result<std::string> manager_of(const http::Request& request, std::string_view options_kind);

// Reads the body as JSON or YAML. `kind` is named in the complaint about a body that is neither.
Result<api::Value> parse_body(const http::Request& request, std::string_view kind,
                              std::vector<std::string>* duplicates);

inline http::Response json_text_response(std::string text) {
  http::Buffers body;
  body.emplace_back(std::move(text));
  return http::Response::make(200, "application/json", std::move(body));
}

}  // namespace skiff::apiserver

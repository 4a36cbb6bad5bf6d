#include "request_handler.hpp"

#include "access/state.hpp"
#include "aggregator/front_proxy_trust.hpp"
#include "handlers/kubelet_client.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/text.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kPublicPaths[] = {"/healthz", "/livez", "/readyz", "/version"};

// RFC 7234 section 5.5: 299 is a warning that lasts.
std::string warning_header(std::string_view text) {
  std::string out = "299 - \"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += static_cast<unsigned char>(c) < 0x20 ? ' ' : c;
  }
  out += '"';
  return out;
}

// Each once. Beyond 4 KB in all they are cut to 256 bytes each, and the last ones left out.
void add_warnings(const std::vector<std::string>& warnings, http::Headers& headers) {
  constexpr std::size_t kAll = 4096, kEach = 256;
  std::size_t wanted = 0, written = 0;
  std::set<std::string_view> left(warnings.begin(), warnings.end());
  for (const std::string_view text : left) wanted += text.size();
  for (std::string_view text : warnings) {
    if (left.erase(text) == 0 || text.empty() || written >= kAll) continue;
    if (wanted > kAll) text = text.substr(0, kEach);
    while (!api::is_utf8(text)) text.remove_suffix(1);
    written += text.size();
    headers.add("Warning", warning_header(text));
  }
}

// A browser cannot give a WebSocket an Authorization header, and names its token as a protocol.
// That becomes the header here, and so is passed on to nobody.
void take_token_from_protocols(http::Headers& headers) {
  constexpr std::string_view kHeader = "Sec-WebSocket-Protocol";
  constexpr std::string_view kBearer = "base64url.bearer.authorization.k8s.io.";
  if (!headers.has(kHeader)) return;
  std::vector<std::string> others;
  std::optional<Result<std::string>> token;
  for (std::string_view list : headers.all(kHeader)) {
    while (!list.empty()) {
      const std::string_view one = trim(next_token(list, ','));
      if (one.starts_with(kBearer)) {
        token = base64url_decode(one.substr(kBearer.size()));
      } else {
        others.emplace_back(one);
      }
    }
  }
  if (!token) return;
  headers.set(kHeader, join(others, ", "));
  if (*token && !headers.has("Authorization")) headers.add("Authorization", "Bearer " + **token);
}

// Counts a stream while it lasts.
class InFlightGuard {
 public:
  explicit InFlightGuard(metrics::Gauge* gauge) : gauge_(gauge) {
    if (gauge_) gauge_->add(1);
  }
  InFlightGuard(const InFlightGuard&) = delete;
  InFlightGuard& operator=(const InFlightGuard&) = delete;
  ~InFlightGuard() {
    if (gauge_) gauge_->add(-1);
  }

 private:
  metrics::Gauge* gauge_;
};

}  // namespace

bool is_public_path(std::string_view path) {
  while (path.size() > 1 && path.ends_with('/')) path.remove_suffix(1);
  return std::find(std::begin(kPublicPaths), std::end(kPublicPaths), path) !=
         std::end(kPublicPaths);
}

namespace {

// ?timeout=30s says how long the client will wait. Answers take less, so only its form is checked.
Result<void> check_timeout(const http::Request& request) {
  const std::string* text = request.query.find("timeout");
  if (text == nullptr || text->empty()) return {};
  const auto parsed = api::parse_go_duration(*text);
  if (parsed) return {};
  return Error{Code::bad_request,
               "invalid timeout specified in the request URL - " + parsed.error().message};
}

// As upstream's metrics name them, so that its dashboards and alerts find them.
std::string measured_verb(const std::string& verb) {
  if (verb == "create") return "POST";
  if (verb == "update") return "PUT";
  std::string out = verb;
  if (verb != "other") std::ranges::transform(out, out.begin(), ::toupper);
  return out;
}

// By the id that the client, the audit log and the node know the request by. A failure of ours is
// worth a line always, everything else only for who looks for it.
void record_response(const Context& c, const http::Response& response) {
  constexpr int kOurs = 500;
  // An answer without a body yet is passed on from somewhere else.
  const bool failed = response.status == kOurs && !response.body.empty();
  const log::Level level = failed ? log::Level::warn : log::Level::debug;
  if (!log::enabled(level)) return;
  // A Status of ours, or a node's plain words.
  constexpr std::size_t kMax = 1000;
  std::string reason = failed ? http::join(response.body) : "";
  const auto status = api::parse_json(reason);
  reason = status ? (*status)["message"].as_string() : reason.substr(0, kMax);
  log::write(level, "apiserver", failed ? "request failed" : "request completed",
             {{"request", c.audit_id},
              {"user", c.user ? c.user->name : ""},
              {"verb", c.info.verb},
              {"path", c.info.path},
              {"status", response.status},
              {"error", reason}});
}

std::vector<Authorizer::Member> configured_authorizers(const Options& options) {
  if (options.access) return options.access->state().authorizers;
  return {{Authorizer::Mode::node, nullptr}, {Authorizer::Mode::rbac, nullptr}};
}

FlowControl::Options flow_options(const Options& options) {
  FlowControl::Options out;
  out.seats = static_cast<int>(options.max_in_flight);
  out.wait_timeout = options.request_timeout / 4;
  return out;
}

}  // namespace

RequestHandler::RequestHandler(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                               Options options)
    : env_(env),
      registry_(registry),
      tokens_(tokens),
      options_(std::move(options)),
      authenticator_(env, registry, tokens, options_.static_tokens),
      authorizer_(registry.store(), configured_authorizers(options_)),
      admission_(env, registry, authorizer_, options_.own_node),
      flow_control_(env, registry, flow_options(options_)),
      aggregator_(env, registry, options_.front_proxy),
      remote_discovery_(env, aggregator_),
      discovery_(registry.catalog(), aggregator_, remote_discovery_),
      openapi_(registry.catalog(), aggregator_, remote_discovery_, options_.git_version),
      usage_(env, registry, options_.nodes,
             [this](const std::string& node) { return kubelet_url(node); }) {
  registry_.set_admission(&admission_);
  if (!env_.metrics) return;
  watchers_ =
      &env_.metrics->gauge("apiserver_longrunning_requests", "Open watches and log streams.");
}

RequestHandler::~RequestHandler() { registry_.set_admission(nullptr); }

void RequestHandler::start(TaskGroup& group) {
  group.spawn("pace of requests", flow_control_.pace());
  if (options_.front_proxy_ca_pem.empty()) return;
  FrontProxyTrust trust{options_.client_ca_pem, options_.front_proxy_ca_pem};
  group.spawn("the front proxy's trust",
              sync_front_proxy_trust(env_, &registry_, std::move(trust)));
}

Attributes RequestHandler::attributes_of(const Context& c) const {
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
  // A WebSocket begins with a GET, but who may only read must not get into a pod (KEP-4006).
  const bool enters =
      a.subresource == "exec" || a.subresource == "attach" || a.subresource == "portforward";
  if (enters && a.group.empty() && a.resource == "pods") a.verb = "create";
  a.narrow(c.request.query.get("labelSelector"), c.request.query.get("fieldSelector"));
  return a;
}

Result<void> RequestHandler::identify(Context& c) {
  SKIFF_TRY(UserPtr user, authenticator_.authenticate(c.request));
  if (!user) {
    if (!is_public_path(c.info.path)) return Error{Code::unauthorized, "Unauthorized"};
    user = Authenticator::anonymous();
  }
  c.real_user = user;
  return {};
}

Result<void> RequestHandler::authorize(Context& c, AccessChecks& checks) {
  c.user = nullptr;
  SKIFF_TRY(c.user, impersonate(c, c.real_user, checks));
  if (!c.info.is_resource && is_public_path(c.info.path)) return {};
  return checks.require(*c.user, attributes_of(c), &c.reason);
}

Task<Result<FlowControl::Seat>> RequestHandler::acquire_seat(Context* c) {
  const bool list = c->info.verb == "list" || c->info.verb == "watch";
  const int seats = list ? flow_control_.seats_of_list(*c->flow, c->info.resource) : 1;
  FlowControl::Seat seat = flow_control_.try_enter(c->flow, seats);
  if (seat) co_return seat;
  const std::uint64_t flow = c->flow->rules.flow_of(*c->user, c->info);
  co_return co_await flow_control_.enter(c->flow, flow, seats);
}

void RequestHandler::finish(Context& c, http::Response& response) {
  if (c.flow && !c.flow->rules.uid.empty()) {
    response.headers.add("X-Kubernetes-PF-FlowSchema-UID", c.flow->rules.uid);
    response.headers.add("X-Kubernetes-PF-PriorityLevel-UID", c.flow->level->uid);
  }
  response.headers.add("Audit-Id", c.audit_id);
  if (!response.headers.has("Cache-Control")) {
    response.headers.add("Cache-Control", "no-cache, private");
  }
  add_warnings(c.warnings, response.headers);
  record_response(c, response);
}

Task<http::Response> RequestHandler::answer(Context* c) {
  if (c->info.is_resource) co_return co_await resource_request(c);
  std::vector<api::Value> documents;
  if (c->info.path.starts_with("/apis") || c->info.path.starts_with("/openapi")) {
    co_await remote_discovery_.refresh();
    if (c->info.path == "/openapi/v2") documents = co_await remote_discovery_.openapi_v2();
  }
  auto plain = serve_non_resource_path(*c, std::move(documents));
  co_return plain ? std::move(*plain) : status_response(plain.error());
}

// A definition says which of its versions are on their way out.
void RequestHandler::warn_about_deprecation(Context& c) const {
  if (!c.resource) return;
  if (c.resource->is("", "endpoints")) {
    c.warnings.emplace_back(
        "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice");
  }
  if (!c.resource->custom) return;
  const std::string& warning = c.resource->custom->deprecation_warning;
  if (!warning.empty()) c.warnings.push_back(warning);
}

bool RequestHandler::is_streamed(const Context& c) const {
  if (!c.resource) return false;
  const std::string& sub = c.info.subresource;
  // Permission on a subresource must not open a watch of the object itself.
  if (c.info.verb == "watch") return sub.empty();
  if (sub == "log") return c.info.verb == "get" && c.resource->is("", "pods");
  return is_connected(sub) && c.resource->subresource(sub) != nullptr;
}

Task<void> RequestHandler::stream(std::unique_ptr<Context> c, http::Exchange* exchange) {
  const InFlightGuard counted(watchers_);
  Result<void> done;
  if (c->info.verb == "watch") {
    // Only its beginning counts: from then on it costs what changes.
    auto seat = co_await acquire_seat(c.get());
    if (!seat) co_return co_await reject(std::move(c), exchange, seat.error());
    const auto session = co_await begin_watch(c.get(), exchange);
    *seat = FlowControl::Seat();
    if (session) {
      c.reset();
      if (*session) co_await run_watch(session->get());
      co_return;
    }
    done = session.error();
  } else if (c->info.subresource == "log") {
    done = co_await pod_log(c.get(), exchange);
  } else {
    done = co_await admit_connection(c.get());
    if (done && c->info.subresource == "proxy") {
      done = co_await proxy(&c, exchange);
    } else if (done) {
      done = co_await connect(&c, exchange);
    }
  }
  if (!done && !exchange->answered()) co_await reject(std::move(c), exchange, done.error());
}

Task<void> RequestHandler::reject(std::unique_ptr<Context> c, http::Exchange* exchange,
                                  Error reason) {
  http::Response rejection = status_response(reason);
  finish(*c, rejection);
  exchange->respond(std::move(rejection));
  co_return;
}

// No coroutine itself, nor is the request in the frame of one: a watch should hold neither.
Task<void> RequestHandler::handle(http::Request request, http::Exchange& exchange) {
  const TimePoint begin = env_.clock->now();
  auto context = std::make_unique<Context>();
  Context& c = *context;
  c.request = std::move(request);
  take_token_from_protocols(c.request.headers);
  c.info = parse_request(c.request);
  c.history = parse_history_request(registry_.catalog(), c.request);
  const std::string_view given = c.request.headers.get("Audit-ID");
  c.audit_id = given.empty() ? env_.random->uuid() : std::string(given.substr(0, 64));
  if (options_.access && options_.access->state().uses_remote_auth()) {
    return authenticate_and_authorize(std::move(context), &exchange, begin);
  }
  Result<void> allowed = identify(c);
  AccessChecks checks(authorizer_);  // never pending: no webhook is configured
  if (allowed) allowed = authorize(c, checks);
  if (auto entry = audit(c, allowed)) {
    return with_audit(std::move(context), &exchange, begin, std::move(allowed), std::move(entry));
  }
  return proceed(std::move(context), &exchange, begin, std::move(allowed));
}

Task<void> RequestHandler::proceed(std::unique_ptr<Context> context, http::Exchange* exchange,
                                   TimePoint begin, Result<void> allowed) {
  Context& c = *context;
  if (!allowed) return reject(std::move(context), exchange, allowed.error());
  if (c.real_user != Authenticator::anonymous()) exchange->mark_authenticated();
  for (const auto& [prefix, handler] : mounts_) {
    if (c.info.path.starts_with(prefix)) return handler->handle(std::move(c.request), *exchange);
  }
  c.flow = flow_control_.classify(*c.user, c.info);
  if (ApiServicePtr other = is_aggregated(c.info)) {
    return forward_request(std::move(context), exchange, std::move(other));
  }
  if (c.info.is_resource) {
    c.resource = registry_.catalog().find(c.info.group, c.info.version, c.info.resource);
    // The path has to fit the scope: a namespace exactly where one belongs.
    const bool misplaced =
        c.resource &&
        (c.resource->namespaced ? c.info.ns.empty() && !c.info.name.empty() : !c.info.ns.empty());
    if (misplaced) c.resource = {};
    warn_about_deprecation(c);
    if (is_streamed(c)) return stream(std::move(context), exchange);
  }
  const Result<void> patient = check_timeout(c.request);
  if (!patient) return reject(std::move(context), exchange, patient.error());
  return serve_non_resource(std::move(context), exchange, begin);
}

// Looked for in the registry by its labels only once.
void RequestHandler::measure(int status, const Context& c, Duration took) {
  // Methods that nobody knows are as many as their senders think of.
  static const std::string kOther = "other";
  const std::string& verb = c.request.method == http::Method::other ? kOther : c.info.verb;
  RequestMetrics& m = measured_[verb];
  if (m.durations == nullptr) {
    m.durations = &env_.metrics->histogram(
        "apiserver_request_duration_seconds", "Request latency in seconds, excluding watches.",
        {0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}, {"verb"},
        {measured_verb(verb)});
  }
  m.durations->observe(std::chrono::duration<double>(took).count());
  metrics::Counter*& counter = m.requests[status];
  if (counter == nullptr) {
    counter =
        &env_.metrics->counter("apiserver_request_total", "Requests by verb and status code.",
                               {"verb", "code"}, {measured_verb(verb), std::to_string(status)});
  }
  counter->add();
}

Task<void> RequestHandler::serve_non_resource(std::unique_ptr<Context> context,
                                              http::Exchange* exchange, TimePoint begin) {
  Context& c = *context;
  if (is_own_path(c.info.path)) {
    co_await serve_skiff_path(&c, exchange);
    co_return;
  }
  const auto seat = co_await acquire_seat(&c);
  if (!seat) co_return co_await reject(std::move(context), exchange, seat.error());
  http::Response response = co_await answer(&c);
  if (c.info.verb == "list") {
    flow_control_.record_list(c.info.resource, http::total_size(response.body));
  }
  finish(c, response);
  if (env_.metrics) measure(response.status, c, env_.clock->now() - begin);
  exchange->respond(std::move(response));
}

}  // namespace skiff::apiserver

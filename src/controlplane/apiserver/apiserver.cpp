// The public interface of the API server (upstream: kube-apiserver).
#include "skiff/controlplane/apiserver/apiserver.hpp"

#include "access/state.hpp"
#include "admission/admission.hpp"
#include "aggregator/front_proxy_trust.hpp"
#include "filters/chain.hpp"
#include "handlers/router.hpp"

namespace skiff::apiserver {
namespace {

const std::shared_ptr<const Authorizer::Members>& configured_authorizers(const Options& options) {
  static const auto defaults = std::make_shared<const Authorizer::Members>(
      Authorizer::Members{{Authorizer::Mode::node, nullptr}, {Authorizer::Mode::rbac, nullptr}});
  return options.access ? options.access->state().authorizers : defaults;
}

FlowControl::Options flow_options(const Options& options) {
  FlowControl::Options out;
  out.seats = static_cast<int>(options.max_in_flight);
  out.wait_timeout = options.request_timeout / 4;
  return out;
}

}  // namespace

// Owns and connects the components. Each depends only on those declared before it.
struct ApiServer::State {
  State(Env e, registry::Registry& r, ServiceAccountTokens* t, Options o)
      : env(e), registry(r), tokens(t), options(std::move(o)) {
    for (const auto& plugin : options.admission_plugins) admission.add(plugin);
    registry.set_admission(&admission);
  }
  ~State() { registry.set_admission(nullptr); }

  Task<void> publish_trust() {
    for (;;) {
      FrontProxyTrust trust{options.client_ca_pem, options.front_proxy_ca_pem};
      co_await race(sync_front_proxy_trust(env, &registry, std::move(trust)), trust_changed.wait());
    }
  }

  Env env;
  registry::Registry& registry;
  ServiceAccountTokens* tokens;
  Options options;
  Signal trust_changed{env.executor};

  Authenticator authenticator{env, registry, tokens, options.static_tokens};
  LegacyTokenTracker legacy_tokens{*env.clock, registry};
  Authorizer authorizer{registry.store(), configured_authorizers(options), options.node_read_rules};
  FlowControl flow_control{env, registry, flow_options(options)};
  ServerAdmission admission{env, registry, authorizer, flow_control, options};
  Aggregator aggregator{env, registry, options.front_proxy, options.isolated};
  RemoteDiscovery remote_discovery{env, aggregator};
  Discovery discovery{registry.catalog(), aggregator, remote_discovery};
  OpenApi openapi{registry.catalog(), aggregator, remote_discovery, options.git_version};
  KubeletClient kubelets{env, registry, options};
  UsageCollector usage{env, registry, kubelets};
  RequestMetrics request_metrics{env, registry.catalog()};

  HealthHandler health{env, registry.store(), options.checks};
  HistoryAccess history_access{env, registry, authorizer};
  Handlers handlers{
      .resources = {env, registry, history_access},
      .watch = {env, registry, history_access, options.watch_timeout, options.bookmark_interval},
      .reviews = {env, registry, authenticator, legacy_tokens, authorizer, options.access},
      .metrics_api = {env, registry.store(), usage},
      .pod_log = {env, registry, kubelets},
      .connect = {env, registry, kubelets},
      .proxy = {env, registry, kubelets},
      .aggregator_proxy = {env, aggregator, remote_discovery, flow_control, request_metrics},
      .non_resource = {env, registry.catalog(), health, discovery, remote_discovery, openapi,
                       request_metrics, tokens, version_json(options)},
      .routes = {registry, authorizer, history_access, options},
  };
  Router router{env, registry, flow_control, request_metrics, handlers, options.request_timeout};

  AuthenticationFilter authentication{env, authenticator, options.access};
  FilterChain filters{env,        registry,       authentication, legacy_tokens,
                      authorizer, options.access, router};
};

ApiServer::ApiServer(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                     Options options)
    : state_(std::make_unique<State>(env, registry, tokens, std::move(options))) {}

ApiServer::~ApiServer() = default;

Task<void> ApiServer::handle(http::Request request, http::Exchange& exchange) {
  return state_->filters.handle(std::move(request), exchange);
}

http::Authentication ApiServer::authenticate(const http::Request& header) {
  return state_->authentication.check_header(header);
}

std::string ApiServer::tenant(const http::Request& header) {
  return state_->authentication.tenant_of(header);
}

void ApiServer::start(TaskGroup& group) {
  group.spawn("request pacing", state_->flow_control.pace());
  group.spawn("watches without a leader", state_->handlers.watch.end_watches_without_leader());
  group.spawn("legacy token tracking", sync_legacy_token_tracking(state_->env, &state_->registry));
  group.spawn("discovery of unavailable servers", state_->remote_discovery.refresh_unavailable());
  if (state_->options.front_proxy_ca_pem.empty()) return;
  group.spawn("front proxy CA", state_->publish_trust());
}

void ApiServer::set_client_ca(std::string pem) {
  state_->options.client_ca_pem = std::move(pem);
  state_->trust_changed.notify_all();
}

void ApiServer::mount(std::string prefix, http::Handler* handler) {
  state_->router.mount(std::move(prefix), handler);
}

void ApiServer::set_front_proxy(http::TlsIdentity identity) {
  state_->aggregator.set_front_proxy(std::move(identity));
}

void ApiServer::set_own_kubelet(http::Connector connector) {
  state_->kubelets.set_own(std::move(connector));
}

void ApiServer::set_kubelet_tls(http::TlsClientOptions tls) {
  state_->kubelets.set_tls(std::move(tls));
}

std::vector<std::string> ApiServer::failing_webhooks() {
  return state_->admission.failing_webhooks();
}

void ApiServer::set_ready(bool ready) noexcept { state_->health.set_ready(ready); }

http::Response ApiServer::format_rejection(const http::Rejection& rejection) {
  Code code = Code::bad_request;
  if (rejection.status == 401) code = Code::unauthorized;
  if (rejection.status == 429) code = Code::too_many_requests;
  if (rejection.status == 413) code = Code::too_large;
  if (rejection.status == 408) code = Code::timeout;
  if (rejection.status >= 500) code = Code::internal;
  http::Response response = status_response({code, rejection.message});
  response.status = rejection.status;
  return response;
}

}  // namespace skiff::apiserver

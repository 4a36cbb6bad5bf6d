#include "server/leader.hpp"

#include <map>

#include "cluster/membership.hpp"
#include "server/aggregated_client.hpp"
#include "server/builtins.hpp"
#include "skiff/base/supervisor.hpp"
#include "skiff/base/text.hpp"
#include "skiff/controllers/helm.hpp"
#include "skiff/http/proxy.hpp"
#include "skiff/proxy/proxy.hpp"

namespace skiff::app {

struct Leader::Components {
  Components(Env env, registry::Registry& registry, http::Handler& api,
             const etcd::Election* election)
      : registry(registry),
        api(api),
        term(std::make_shared<LeadershipTerm>(registry.store(), election)),
        fenced{.leadership = term},
        manager(registry, registry::component_user("system:kube-controller-manager"), fenced),
        scheduler_client(registry, registry::component_user("system:kube-scheduler"), fenced),
        helm_client(registry, registry::master_user("system:helm-controller"), fenced),
        builtins_client(registry, registry::master_user("system:builtin-addons"), fenced),
        informers(component_env(env, "leader-informers"), manager) {}

  client::Client& controller_client(const std::string& account) {
    const auto [at, added] = accounts.try_emplace(account, nullptr);
    if (added) {
      const registry::User user = registry::controller_user(account);
      at->second = std::make_unique<AggregatedClient>(registry, api, user, fenced);
    }
    return *at->second;
  }

  registry::Registry& registry;
  http::Handler& api;
  std::shared_ptr<LeadershipTerm> term;
  registry::DirectClient::Options fenced;
  registry::DirectClient manager;  // reads for all controllers
  std::map<std::string, std::unique_ptr<AggregatedClient>> accounts;
  registry::DirectClient scheduler_client;
  registry::DirectClient helm_client;  // a chart may hold anything, roles too
  registry::DirectClient builtins_client;
  client::InformerFactory informers;
  std::unique_ptr<controllers::Controllers> controllers;
  std::unique_ptr<scheduler::Scheduler> scheduler;
  std::unique_ptr<controllers::HelmCharts> helm;
  std::unique_ptr<simulated::Nodes> simulated;
};

namespace {

controllers::HelmSettings helm_settings(const ServerOptions& options) {
  controllers::HelmSettings out;
  out.job_image = options.helm_job_image;
  out.api_port = options.https_port;
  out.static_dir = options.data_dir + "/static";
  std::string no_proxy = http::proxy_exceptions();
  for (const char* name : {"all_proxy", "ALL_PROXY", "http_proxy", "HTTP_PROXY", "https_proxy",
                           "HTTPS_PROXY", "no_proxy", "NO_PROXY"}) {
    const char* value = std::getenv(name);
    if (value == nullptr || *value == '\0') continue;
    if (iequals(name, "no_proxy")) {
      no_proxy += std::string(",") + value;
    } else {
      out.environment.emplace_back(name, value);
    }
  }
  if (!out.environment.empty()) out.environment.emplace_back("NO_PROXY", no_proxy);
  return out;
}

}  // namespace

Leader::Leader(Env env, registry::Registry& registry, http::Handler& api,
               const ServerOptions& options, scheduler::Options scheduler,
               simulated::Options simulated, const Identity& identity, etcd::Election* election)
    : env_(env),
      registry_(registry),
      api_(api),
      options_(options),
      autoscaler_api_(api, "system:serviceaccount:kube-system:horizontal-pod-autoscaler",
                      {"system:serviceaccounts", "system:serviceaccounts:kube-system"}),
      autoscaler_period_(options.autoscaler_interval),
      cluster_cidr_(options.cluster_cidr),
      cluster_dns_(options.cluster_dns()),
      node_ports_in_use_{"TCP/" + std::to_string(options.https_port),
                         "TCP/" + std::to_string(options.kubelet_port),
                         "TCP/" + std::to_string(proxy::kHealthPort)},
      run_controllers_(!options.disabled("controllers")),
      runs_helm_(!options.disabled("helm")),
      run_scheduler_(!options.disabled("scheduler")),
      serves_ingresses_(!options.disabled("ingress")),
      scheduler_(std::move(scheduler)),
      simulated_(std::move(simulated)),
      fork_(options.fork),
      api_only_(options.api_only),
      identity_(identity),
      pki_directory_(options.data_dir + "/pki"),
      election_(election),
      leading_(env.executor),
      following_(env.executor) {}

Leader::~Leader() = default;

void Leader::start() {
  Lifecycle lifecycle;
  lifecycle.start = [this](TaskGroup& group) { group.spawn("leader", follow()); };
  lifecycle.stop = [this] { return resign(); };
  supervise(component_env(env_, "leader-election"), following_, std::move(lifecycle));
}

Task<void> Leader::await_leadership() {
  constexpr Duration kRetry = 30s;
  store::Store& store = registry_.store();
  if (!election_) {
    while (store.leader_role() != store::LeaderRole::here) co_await store.leader_changed();
    co_return;
  }
  for (;;) {
    const Result<void> elected = co_await election_->campaign();
    if (elected) co_return;
    log::error("app", "leader election failed; controllers and scheduler cannot run",
               {{"error", elected.error()}});
    co_await env_.clock->sleep_for(kRetry);
  }
}

Task<void> Leader::await_leadership_loss() {
  if (election_) {
    co_await election_->lost();
    co_return;
  }
  store::Store& store = registry_.store();
  while (store.leader_role() == store::LeaderRole::here) co_await store.leader_changed();
}

namespace {

using Names = std::set<std::string, std::less<>>;

Names all_except(const Names& some) {
  Names out;
  for (const std::string_view name : controllers::Controllers::names()) {
    if (!some.contains(name)) out.emplace(name);
  }
  return out;
}

// The controllers whose work upstream does inside kube-apiserver.
Names apiserver_controllers() {
  return {"apiservice-availability", "apiservice-registration", "customresourcedefinition",
          "flowcontrol"};
}

// The controllers that still run alongside an external kube-controller-manager.
Names no_controller_managers() {
  Names out = apiserver_controllers();
  out.insert({"cluster-dns", "gateway", "ingress", "local-path", "runtimeclass",
              "service-ip-address", "service-lb"});
  return out;
}

}  // namespace

controllers::Options Leader::controller_options() const {
  controllers::Options o;
  o.ca_pem = identity_.published_ca_pem;
  o.front_proxy = [this] { return tls_identity(identity_.front_proxy); };
  o.cluster_cidr = cluster_cidr_;
  o.cluster_dns = cluster_dns_;
  o.node_ports_in_use = node_ports_in_use_;
  o.autoscaler_period = autoscaler_period_;
  o.read_api = [this](std::string path, controllers::ApiQuery query) {
    return autoscaler_api_.get(std::move(path), std::move(query));
  };
  // A fork's nodes send no heartbeats, which must not cause evictions.
  if (fork_) o.disabled = {"nodelifecycle", "taint-eviction"};
  if (!run_controllers_) o.disabled = all_except(no_controller_managers());
  if (api_only_) o.disabled = all_except(apiserver_controllers());
  if (options_.disabled("servicelb")) o.disabled.insert("service-lb");
  if (!serves_ingresses_) o.disabled.insert({"ingress", "gateway"});
  const auto pair = pki::load_key_pair(pki_directory_, "ca");
  auto authority = pair ? pki::CertificateAuthority::load(*pair) : pair.error();
  if (authority) {
    o.authority = std::move(*authority);
  } else {
    log::error("app", "failed to load the CA; certificate signing is disabled",
               {{"error", authority.error()}});
  }
  return o;
}

void Leader::start_components() {
  parts_ = std::make_unique<Components>(env_, registry_, api_, election_);
  const auto client_of = [this](const std::string& account) -> client::Client& {
    return parts_->controller_client(account);
  };
  parts_->controllers = std::make_unique<controllers::Controllers>(
      env_, client_of, parts_->informers, controller_options());
  const Env helm_env = component_env(env_, "helm-controller");
  const auto make_helm = [this, helm_env] {
    const ComponentScope scope(helm_env);
    parts_->helm = std::make_unique<controllers::HelmCharts>(
        helm_env, parts_->helm_client, parts_->informers, helm_settings(options_));
    return Result<void>();
  };
  const Env simulated_env = component_env(env_, "simulated-nodes");
  const auto make_simulated = [this, simulated_env] {
    const ComponentScope scope(simulated_env);
    parts_->simulated = std::make_unique<simulated::Nodes>(
        simulated_env, parts_->controller_client("simulated-node-controller"), parts_->informers,
        simulated_);
    return Result<void>();
  };
  const Env scheduler_env = component_env(env_, "scheduler");
  const auto make_scheduler = [this, scheduler_env] {
    const ComponentScope scope(scheduler_env);
    parts_->scheduler = std::make_unique<scheduler::Scheduler>(
        scheduler_env, parts_->scheduler_client, parts_->informers, scheduler_);
    return Result<void>();
  };
  if (runs_helm_) make_helm().value();
  if (!api_only_) make_simulated().value();
  if (run_scheduler_) make_scheduler().value();
  supervise(env_, "leader-informers", leading_,
            [this](TaskGroup& group) { parts_->informers.start(group); });
  parts_->controllers->start(leading_);
  if (!api_only_ && !fork_) {
    supervise(env_, "builtin-addons", leading_, [this](TaskGroup& group) {
      group.spawn("built-in add-ons", sync_builtins(env_, &parts_->builtins_client, &options_));
    });
  }
  supervise(helm_env, leading_, &parts_->helm, make_helm);
  supervise(simulated_env, leading_, &parts_->simulated, make_simulated);
  supervise(scheduler_env, leading_, &parts_->scheduler, make_scheduler);
}

Task<void> Leader::follow() {
  while (!stopping_) {
    co_await await_leadership();
    start_components();
    co_await await_leadership_loss();
    log::info("app", "leadership lost; stopping controllers");
    co_await resign();
    // Joining a TaskGroup disables cancellation for this task, so enable it again.
    co_await asio::this_coro::reset_cancellation_state(asio::enable_terminal_cancellation());
  }
}

Task<void> Leader::resign() {
  if (parts_) parts_->term->end();
  leading_.cancel();
  co_await leading_.join();
  parts_.reset();
}

Task<void> Leader::stop() {
  stopping_ = true;
  following_.cancel();
  co_await following_.join();
  co_await resign();
}

}  // namespace skiff::app

#include "leader.hpp"

#include <map>

#include "aggregated_client.hpp"
#include "builtins.hpp"
#include "skiff/api/client/strand_client.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::server {

struct Leader::Components {
  Components(Env env, registry::Registry& registry, http::Handler& api,
             const etcd::Election* election)
      : registry(registry),
        api(api),
        term(std::make_shared<membership::LeadershipTerm>(registry.store(), election)),
        fenced{.leadership = term},
        manager(registry, registry::component_user("system:kube-controller-manager"), fenced),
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
  std::shared_ptr<membership::LeadershipTerm> term;
  registry::DirectClient::Options fenced;
  registry::DirectClient manager;  // reads for all controllers
  std::map<std::string, std::unique_ptr<client::Client>> accounts;
  registry::DirectClient builtins_client;
  client::InformerFactory informers;
  std::unique_ptr<controllers::Controllers> controllers;
};

Leader::Leader(Env env, StrandPool& strands, registry::Registry& registry, http::Handler& api,
               const daemon::NodeOptions& options, scheduler::Options scheduler,
               controllers::Options controllers, const membership::Identity& identity,
               etcd::Election* election, Feature::ServerScope scope)
    : env_(env),
      registry_(registry),
      api_(api),
      options_(options),
      autoscaler_api_(api, "system:serviceaccount:kube-system:horizontal-pod-autoscaler",
                      {"system:serviceaccounts", "system:serviceaccounts:kube-system"}),
      scheduler_options_(std::move(scheduler)),
      controller_options_(std::move(controllers)),
      scope_(scope),
      identity_(identity),
      election_(election),
      scheduler_(strands.make_strand("scheduler-strand")),
      leader_tasks_(env.executor),
      election_tasks_(env.executor) {}

Leader::~Leader() = default;

void Leader::start() {
  Lifecycle lifecycle;
  lifecycle.start = [this](TaskGroup& group) { group.spawn("leader", run_terms()); };
  lifecycle.stop = [this] { return stop_components(); };
  supervise(component_env(env_, "leader-election"), election_tasks_, std::move(lifecycle));
}

Task<void> Leader::await_leadership() {
  constexpr Duration kRetryDelay = 30s;
  store::Store& store = registry_.store();
  if (!election_) {
    while (store.leader_role() != store::LeaderRole::leader) co_await store.leader_changed();
    co_return;
  }
  for (;;) {
    const Result<void> elected = co_await election_->campaign();
    if (elected) co_return;
    log::error("server", "leader election failed; controllers and scheduler cannot run",
               {{"error", elected.error()}});
    co_await env_.clock->sleep_for(kRetryDelay);
  }
}

Task<void> Leader::await_leadership_loss() {
  if (election_) {
    co_await election_->lost();
    co_return;
  }
  store::Store& store = registry_.store();
  while (store.leader_role() == store::LeaderRole::leader) co_await store.leader_changed();
}

namespace {

using Names = std::set<std::string, std::less<>>;

Names all_except(const Names& excluded) {
  Names out;
  for (const std::string_view name : controllers::Controllers::names()) {
    if (!excluded.contains(name)) out.emplace(name);
  }
  return out;
}

// The controllers whose work upstream does inside kube-apiserver.
Names apiserver_controllers() {
  return {"apiservice-availability", "apiservice-registration", "customresourcedefinition",
          "flowcontrol"};
}

// The controllers that still run alongside an external kube-controller-manager.
Names retained_controllers() {
  Names out = apiserver_controllers();
  out.insert({"cluster-dns", "local-path", "runtimeclass", "service-ip-address", "service-lb"});
  // kube-controller-manager runs these only with the cluster's keys, or further flags. Nor does it
  // approve the certificates of kubelets by skiff's rules. Nodes could not join without these.
  out.insert({"bootstrapsigner", "csrapproving", "csrsigning", "nodeipam", "serviceaccount-token",
              "tokencleaner"});
  return out;
}

}  // namespace

controllers::Options Leader::controller_options() const {
  controllers::Options o = controller_options_;
  o.ca_pem = identity_.published_ca_pem;
  o.front_proxy = [this] { return joining::tls_identity(identity_.front_proxy); };
  o.cluster_cidr = options_.cluster.cluster_cidr.to_string();
  o.cluster_dns = daemon::comma_separated(options_.cluster_dns());
  o.rancher_local_path = !options_.disabled("local-storage");
  o.read_api = [this](std::string path, controllers::ApiQuery query) {
    return autoscaler_api_.get(std::move(path), std::move(query));
  };
  if (options_.disabled("controllers")) o.disabled = all_except(retained_controllers());
  if (!scope_.controllers) o.disabled = all_except(apiserver_controllers());
  if (!scope_.reaches_cluster) {  // missing heartbeats must not cause evictions
    o.disabled.insert({"nodelifecycle", "taint-eviction", "apiservice-availability"});
  }
  if (options_.disabled("servicelb")) o.disabled.insert("service-lb");
  if (!scope_.controllers) o.additional.clear();
  const auto pair = pki::load_key_pair(options_.data_dir + "/pki", "ca");
  auto authority = pair ? pki::CertificateAuthority::load(*pair) : pair.error();
  if (authority) {
    o.authority = std::move(*authority);
  } else {
    log::error("server", "failed to load the CA; certificate signing is disabled",
               {{"error", authority.error()}});
  }
  return o;
}

// Runs on the strand of `scope`: creating a client does not use the registry.
client::Client& Leader::connect(StrandScope& scope, const registry::User& user) {
  return scope.exits.make<client::StrandClient>(
      registry_.env().executor,
      std::make_unique<AggregatedClient>(registry_, api_, user, components_->fenced));
}

void Leader::start_scheduler() {
  auto& client = connect(scheduler_, registry::component_user("system:kube-scheduler"));
  auto& informers = scheduler_.exits.make<client::InformerFactory>(
      component_env(scheduler_.env, "scheduler-informers"), client);
  auto& instance = scheduler_.exits.make<std::unique_ptr<scheduler::Scheduler>>();
  const Env env = component_env(scheduler_.env, "scheduler");
  const auto create = [this, env, &client, &informers, &instance] {
    const ComponentScope scope(env);
    instance = std::make_unique<scheduler::Scheduler>(env, client, informers, scheduler_options_);
    return Result<void>();
  };
  create().value();
  scheduler_.exits.defer_join("the scheduler", scheduler_.tasks);
  supervise(env, "scheduler-informers", scheduler_.tasks,
            [&informers](TaskGroup& group) { informers.start(group); });
  supervise(env, scheduler_.tasks, &instance, create);
}

void Leader::start_components() {
  components_ = std::make_unique<Components>(env_, registry_, api_, election_);
  for (const controllers::ControllerDescriptor& controller : controller_options_.additional) {
    if (!controller.privileged) continue;
    components_->accounts[controller.account] = std::make_unique<registry::DirectClient>(
        registry_, registry::master_user("system:" + controller.account), components_->fenced);
  }
  const auto client_of = [this](const std::string& account) -> client::Client& {
    return components_->controller_client(account);
  };
  components_->controllers = std::make_unique<controllers::Controllers>(
      env_, client_of, components_->informers, controller_options());
  supervise(env_, "leader-informers", leader_tasks_,
            [this](TaskGroup& group) { components_->informers.start(group); });
  components_->controllers->start(leader_tasks_);
  if (scope_.addons) {
    supervise(env_, "builtin-addons", leader_tasks_, [this](TaskGroup& group) {
      group.spawn("built-in add-ons", maintain_builtins(env_, &components_->builtins_client,
                                                        &components_->informers, &options_));
    });
  }
}

Task<void> Leader::run_terms() {
  while (!stopping_) {
    co_await await_leadership();
    start_components();
    if (!options_.disabled("scheduler"))
      co_await call_on(scheduler_.env.executor, [this] { start_scheduler(); });
    co_await await_leadership_loss();
    log::info("server", "leadership lost; stopping controllers");
    co_await stop_components();
    // Joining a TaskGroup disables cancellation for this task, so enable it again.
    co_await asio::this_coro::reset_cancellation_state(asio::enable_terminal_cancellation());
  }
}

Task<void> Leader::stop_components() {
  if (components_) components_->term->end();
  co_await leader_tasks_.cancel_and_join();
  co_await scheduler_.stop();
  components_.reset();
}

Task<void> Leader::stop() {
  stopping_ = true;
  co_await election_tasks_.cancel_and_join();
  co_await stop_components();
}

}  // namespace skiff::server

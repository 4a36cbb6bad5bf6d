#include "leader.hpp"

#include "aggregated_client.hpp"
#include "builtins.hpp"
#include "skiff/api/client/strand_client.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/membership/cluster_pki.hpp"

namespace skiff::server {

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
      controllers_(strands.make_strand("controllers-strand")),
      scheduler_(strands.make_strand("scheduler-strand")),
      election_tasks_(env.executor) {}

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
  if (election_) co_return co_await election_->lost();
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
  o.front_proxy = [this] {
    return run_on(env_.executor, [this]() -> Task<http::TlsIdentity> {
      co_return joining::tls_identity(identity_.front_proxy);
    });
  };
  o.cluster_cidr = options_.cluster.cluster_cidr.to_string();
  o.cluster_dns = daemon::comma_separated(options_.cluster_dns());
  o.rancher_local_path = !options_.disabled("local-storage");
  o.read_api = [this](std::string path, controllers::ApiQuery query) {
    return run_on(registry_.env().executor, [=, this] { return autoscaler_api_.get(path, query); });
  };
  if (options_.disabled("controllers")) o.disabled = all_except(retained_controllers());
  if (!scope_.controllers) o.disabled = all_except(apiserver_controllers());
  if (!scope_.reaches_cluster) {  // missing heartbeats must not cause evictions
    o.disabled.insert({"nodelifecycle", "taint-eviction", "apiservice-availability"});
  }
  if (options_.disabled("servicelb")) o.disabled.insert("service-lb");
  if (!scope_.controllers) o.additional.clear();
  if (identity_.cluster_pki) o.authority = identity_.cluster_pki->ca;  // a preview has none
  return o;
}

// Runs on the strand of `scope`: creating a client does not use the registry.
client::Client& Leader::connect(StrandScope& scope, const registry::User& user) {
  const registry::DirectClient::Options fenced{.leadership = term_};
  return scope.exits.make<client::StrandClient>(
      registry_.env().executor, std::make_unique<AggregatedClient>(registry_, api_, user, fenced));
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

void Leader::start_controllers(controllers::Options options) {
  const Env& env = controllers_.env;
  daemon::ExitStack& exits = controllers_.exits;
  auto& informers = exits.make<client::InformerFactory>(
      component_env(env, "leader-informers"),
      connect(controllers_, registry::component_user("system:kube-controller-manager")));
  const auto client_of = [this](const std::string& account) -> client::Client& {
    const bool privileged = std::ranges::any_of(controller_options_.additional, [&](const auto& c) {
      return c.privileged && c.account == account;
    });
    return connect(controllers_, privileged ? registry::master_user("system:" + account)
                                            : registry::controller_user(account));
  };
  auto& addons = connect(controllers_, registry::master_user("system:builtin-addons"));
  auto& all = exits.make<controllers::Controllers>(env, client_of, informers, std::move(options));
  exits.defer_join("controllers", controllers_.tasks);
  supervise(env, "leader-informers", controllers_.tasks,
            [&informers](TaskGroup& group) { informers.start(group); });
  all.start(controllers_.tasks);
  if (!scope_.addons) return;
  supervise(env, "builtin-addons", controllers_.tasks,
            [this, &addons, &informers](TaskGroup& group) {
              group.spawn("built-in add-ons",
                          maintain_builtins(controllers_.env, &addons, &informers, &options_));
            });
}

Task<void> Leader::run_terms() {
  for (;;) {
    co_await await_leadership();
    term_ = std::make_shared<membership::LeadershipTerm>(registry_.store(), election_);
    co_await call_on(controllers_.env.executor,
                     std::bind_front(&Leader::start_controllers, this, controller_options()));
    if (!options_.disabled("scheduler"))
      co_await call_on(scheduler_.env.executor, [this] { start_scheduler(); });
    co_await await_leadership_loss();
    log::info("server", "leadership lost; stopping controllers");
    co_await stop_components();
  }
}

Task<void> Leader::stop_components() {
  if (term_) term_->end();  // first, because the strands go on writing until they are stopped
  co_await controllers_.stop();
  co_await scheduler_.stop();
  term_.reset();
}

Task<void> Leader::stop() {
  co_await election_tasks_.cancel_and_join();
  co_await stop_components();
}

}  // namespace skiff::server

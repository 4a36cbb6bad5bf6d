#include "cluster.hpp"

#include <boost/asio/strand.hpp>

#include "https_server.hpp"
#include "skiff/api/client/strand_client.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::sim {
namespace {

using api::Value;

constexpr std::uint32_t kMachines = 2;

Env with_clock(Env env, Clock& clock) {
  env.clock = &clock;
  return env;
}

// The metrics API: every pod uses 100m of CPU.
Task<Result<Value>> read_metrics(SimCluster* cluster, std::string path) {
  if (!path.starts_with("/apis/metrics.k8s.io/")) co_return Error{Code::not_found, path};
  const client::Ref pods = client::resources::kPods.in(kNamespace);
  const client::ListOptions all;
  SKIFF_CO_TRY(const client::List list, co_await cluster->client().list(pods, all));
  Value out = Value::object();
  for (const api::ObjectPtr& pod : list.items) {
    Value usage = Value::object({{"name", "c"}});
    usage.member("usage").set("cpu", "100m");
    Value item = Value::object({{"metadata", Value::object({{"name", pod->name()}})}});
    item.set("timestamp", format_time(cluster->env.clock->wall()));
    item.set("window", "30s");
    item.member("containers").push_back(std::move(usage));
    out.member("items").push_back(std::move(item));
  }
  co_return out;
}

// Also runs the clients that get no faults: the CSI attacher and two nodes without a kubelet.
class ApiServerProcess final : public Process {
 public:
  explicit ApiServerProcess(SimCluster& cluster)
      : Process(cluster.timeline, cluster.env, "API server", 0s), cluster_(cluster) {}

  Task<void> start() override {
    registry::Options options;
    options.tokens = cluster_.tokens.get();
    cluster_.registry = std::make_unique<registry::Registry>(env, *cluster_.store, options);
    const Result<void> started = co_await cluster_.registry->start(tasks_);
    started.value();
    server_ = std::make_unique<HttpsServer>(env, cluster_, tasks_);
    cluster_.https = server_.get();
    cluster_.admin = std::make_unique<registry::DirectClient>(*cluster_.registry,
                                                              registry::master_user("admin"));
    informers_ = std::make_unique<client::InformerFactory>(host_env, *cluster_.admin);
    simulated::Options nodes;
    nodes.nodes = 2;
    nodes_ = std::make_unique<simulated::Nodes>(host_env, *cluster_.admin, *informers_, nodes);
    informers_->start(tasks_);
    nodes_->start(tasks_);
    tasks_.spawn("attacher",
                 run_attacher(host_env, cluster_.admin.get(), &cluster_.disks, &cluster_.monitor));
  }

  Task<void> stop() override {
    cluster_.https = nullptr;
    co_await server_->stop();
    co_await tasks_.cancel_and_join();
    tasks_.reopen();  // for the next start
    nodes_.reset();
    informers_.reset();
    cluster_.admin.reset();
    server_.reset();
    cluster_.registry.reset();
  }

 private:
  SimCluster& cluster_;
  std::unique_ptr<HttpsServer> server_;
  std::unique_ptr<client::InformerFactory> informers_;
  std::unique_ptr<simulated::Nodes> nodes_;
};

Env on_new_strand(SimCluster& cluster) {
  Env env = cluster.env;
  env.executor = asio::make_strand(cluster.io);
  return env;
}

// After a gap it runs a second after the nodes, so that it sees their Leases renewed.
class ControllerProcess final : public Process {
 public:
  explicit ControllerProcess(SimCluster& cluster)
      : Process(cluster.timeline, on_new_strand(cluster), "controllers", 1s),
        cluster_(cluster),
        authority_(pki::CertificateAuthority::load(
                       pki::load_key_pair(cluster.directory + "/pki", "ca").value())
                       .value()) {}

  Task<void> start() override {
    controllers::Options options;
    options.ca_pem = "CA";
    options.authority = authority_;
    options.cluster_cidr = "10.42.0.0/16";
    options.cluster_dns = "10.96.0.10";
    options.read_api = [this](std::string path, controllers::ApiQuery) {
      return read_metrics(&cluster_, std::move(path));
    };
    const auto component = [this](const char* name) -> client::Client& {
      return connect(*cluster_.registry, registry::component_user(name));
    };
    const auto controller = [this](const std::string& account) -> client::Client& {
      return connect(*cluster_.registry, registry::controller_user(account));
    };
    informers_ =
        std::make_unique<client::InformerFactory>(env, component("system:kube-controller-manager"));
    controllers_ =
        std::make_unique<controllers::Controllers>(env, controller, *informers_, options);
    scheduler_ = std::make_unique<scheduler::Scheduler>(env, component("system:kube-scheduler"),
                                                        *informers_, scheduler::Options());
    informers_->start(tasks_);
    controllers_->start(tasks_);
    scheduler_->start(tasks_);
    co_return;
  }

  Task<void> stop() override {
    co_await tasks_.cancel_and_join();
    tasks_.reopen();  // for the next start
    scheduler_.reset();
    controllers_.reset();
    informers_.reset();
  }

 private:
  SimCluster& cluster_;
  pki::CertificateAuthority authority_;
  std::unique_ptr<client::InformerFactory> informers_;
  std::unique_ptr<controllers::Controllers> controllers_;
  std::unique_ptr<scheduler::Scheduler> scheduler_;
};

}  // namespace

http::TlsClientOptions client_tls(const membership::Identity& identity, const pki::KeyPair& pair) {
  http::TlsClientOptions tls;
  tls.ca_pem = identity.ca_pem;
  tls.identity = joining::tls_identity(pair);
  return tls;
}

Process::Process(Timeline& timeline, Env shared, const std::string& name, Duration lag)
    : clock(timeline, name, lag),
      host_clock(timeline, "the host of " + name, 0s),
      env(with_clock(shared, clock)),
      host_env(with_clock(shared, host_clock)),
      api_faults(host_clock, shared.random->next()),
      tasks_(shared.executor) {}

client::Client& Process::connect(registry::Registry& registry, registry::User user) {
  const std::string name = user.name;
  auto direct = std::make_unique<registry::DirectClient>(registry, std::move(user));
  return api_faults.connect(
      name, std::make_unique<client::StrandClient>(registry.env().executor, std::move(direct)));
}

SimCluster::SimCluster(std::uint64_t seed, std::string root, membership::Identity initial,
                       bool trace)
    : random(seed),
      env{io.get_executor(), &timeline.clock(), &random, &metrics, &blocking},
      monitor(timeline.clock(), trace),
      directory(std::move(root)),
      identity(std::move(initial)),
      requests(env.executor) {
  store = run(store::Store::open(env, store::make_memory_log(), {})).value();
  monitor.follow(*store);
  tokens = std::make_unique<apiserver::ServiceAccountTokens>(
      env,
      apiserver::TokenOptions{pki::PrivateKey::from_pem(identity.service_account_key_pem).value()});
  api_server = std::make_unique<ApiServerProcess>(*this);
  controllers = std::make_unique<ControllerProcess>(*this);
  for (std::uint32_t i = 0; i < kMachines; ++i) {
    machines.push_back(std::make_unique<Machine>(*this, i));
  }
  start(*api_server);
  const joining::JoinToken token = joining::make_join_token(random, identity.cluster_id);
  join_token = token.to_string();
  const Value secret =
      joining::token_secret(token, env.clock->wall() + 30s, "", joining::JoinRole::agent);
  run(admin->create(client::resources::kSecrets.in("kube-system"), secret)).value();
  start_all();
}

void SimCluster::run_for(Duration duration) {
  // Short steps give the changes in a trace accurate times.
  const TimePoint end = now() + duration;
  do {
    const bool exact = monitor.traces() && end - now() < 10min;
    timeline.clock().run_until(io, exact ? std::min(end, now() + 50ms) : end);
    monitor.poll();
  } while (now() < end);
}

void SimCluster::run(Task<void> task) {
  bool done = false;
  asio::co_spawn(io, std::move(task), [&done](std::exception_ptr error) {
    done = true;
    if (error) std::rethrow_exception(error);
  });
  // Long enough for a gap of coalesced timers, in which few of them fire.
  constexpr int kMaxTimers = 100'000;
  for (int timers = 0;; ++timers) {
    io.restart();
    while (!done && io.poll_one() != 0) {
    }
    if (done) return;
    if (timers == kMaxTimers || !timeline.clock().advance_to_next()) {
      abandon_run("stuck: a request, or the start or stop of a process, does not end");
    }
  }
}

void SimCluster::start(Process& process) {
  if (std::exchange(process.running, true)) return;
  monitor.note("start " + process.clock.name());
  run(process.start());
}

void SimCluster::stop(Process& process) {
  if (!std::exchange(process.running, false)) return;
  monitor.note("stop " + process.clock.name());
  run(process.stop());
  process.api_faults.reset();
}

std::vector<Process*> SimCluster::processes() {
  std::vector<Process*> all{api_server.get(), controllers.get()};
  for (const auto& machine : machines) all.push_back(machine.get());
  return all;
}

void SimCluster::start_all() {
  for (Process* process : processes()) start(*process);
}

void SimCluster::stop_all() {
  const std::vector<Process*> all = processes();
  std::for_each(all.rbegin(), all.rend(), [this](Process* process) { stop(*process); });
}

Result<client::Ref> SimCluster::apply(const std::string& yaml) {
  Value document = api::parse_yaml_stream(yaml).value().at(0);
  const auto version = api::GroupVersion::parse(document["apiVersion"].as_string()).value();
  const api::ResourcePtr resource =
      registry->catalog().find_kind(version.group, version.version, document["kind"].as_string());
  if (!resource) return Error{Code::not_found, "the kind is not served"};
  client::Ref ref = client::Ref{version.group, version.version, std::string(resource->plural)};
  ref = ref.of(document);
  if (resource->namespaced && ref.ns.empty()) ref.ns = kNamespace;
  client::WriteOptions options;
  options.field_manager = "user";
  options.force = true;
  SKIFF_CHECK(run(admin->patch(ref, api::PatchType::apply, std::move(document), options)));
  return ref;
}

std::vector<api::ObjectPtr> SimCluster::list(const client::Ref& ref) {
  Result<client::List> list = run(admin->list(ref, {}));
  return list ? std::move(list->items) : std::vector<api::ObjectPtr>();
}

}  // namespace skiff::sim

// The embeddable in-memory control plane (skiff/features/simulated/cluster.hpp).
#include "skiff/features/simulated/cluster.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::simulated {
namespace {

constexpr Duration kKindTimeout = 10s;
constexpr const char* kApplyFieldManager = "apply";

client::Ref ref_of(const api::Resource& resource) {
  return {std::string(resource.group), std::string(resource.version), std::string(resource.plural)};
}

}  // namespace

struct Cluster::State {
  // The components that a restart recreates.
  struct Components {
    Components(const Env& env, client::Client& api, const ClusterOptions& options)
        : api(api), options(options), informers(env, client_of("")) {}

    client::Client& client_of(const std::string& component) {
      if (!options.wrap_client) return api;
      std::unique_ptr<client::Client>& client = clients[component];
      if (!client) client = options.wrap_client(api, component);
      return *client;
    }

    client::Client& api;
    const ClusterOptions& options;
    std::map<std::string, std::unique_ptr<client::Client>> clients;
    client::InformerFactory informers;
    std::unique_ptr<controllers::Controllers> controllers;
    std::unique_ptr<scheduler::Scheduler> scheduler;
  };

  explicit State(ClusterOptions o)
      : options(std::move(o)),
        random(options.seed),
        env{io.get_executor(),
            options.real_time ? static_cast<Clock*>(&real_clock) : &virtual_clock, &random,
            &metrics, &blocking},
        api_tasks(env.executor),
        component_tasks(env.executor),
        node_tasks(env.executor),
        user_tasks(env.executor) {}

  // Runs one handler. Virtual time advances when no handler is ready.
  void step() {
    io.restart();
    if (io.poll_one() != 0) return;
    if (options.real_time) {
      io.run_one();
    } else {
      virtual_clock.advance_to_next();
    }
  }

  void run_to_completion(Task<void> task) {
    bool done = false;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error) {
      done = true;
      if (error) std::rethrow_exception(error);
    });
    while (!done) step();
  }

  Task<void> set_at(TimePoint end, bool* expired) {
    co_await env.clock->sleep_until(end);
    *expired = true;
  }

  Task<void> boot() {
    store::StoreOptions store_options;
    auto opened = co_await store::Store::open(env, store::make_memory_log(), store_options);
    store = std::move(opened.value());
    registry = std::make_unique<registry::Registry>(env, *store, registry::Options());
    const Result<void> started = co_await registry->start(api_tasks);
    SKIFF_ENSURE(started.has_value(), "failed to start the in-memory API server");
    client = std::make_unique<registry::DirectClient>(*registry, registry::master_user("skiff"));
  }

  Task<void> close() {
    const Result<void> closed = co_await store->close();
    if (!closed) log::warn("simulated", "failed to close the store", {{"error", closed.error()}});
  }

  void start_components() {
    components = std::make_unique<Components>(env, *client, options);
    const auto client_of = [this](const std::string& account) -> client::Client& {
      return components->client_of(account);
    };
    components->controllers = std::make_unique<controllers::Controllers>(
        env, client_of, components->informers, options.controllers);
    components->scheduler = std::make_unique<scheduler::Scheduler>(
        env, components->client_of("scheduler"), components->informers, options.scheduler);
    components->informers.start(component_tasks);
    components->controllers->start(component_tasks);
    components->scheduler->start(component_tasks);
  }

  // Nodes simulate separate hosts, so they keep running when the control plane restarts.
  void start_nodes() {
    node_informers = std::make_unique<client::InformerFactory>(env, *client);
    nodes = std::make_unique<simulated::Nodes>(env, *client, *node_informers,
                                               simulated::Options{options.nodes, options.pods});
    node_informers->start(node_tasks);
    nodes->start(node_tasks);
  }

  static Task<void> stop(TaskGroup* group) { co_await group->cancel_and_join(); }

  Task<Result<void>> apply_one(api::Value document) {
    const api::metav1::PartialObjectMetadata object(document);
    const auto gv = api::GroupVersion::parse(object.api_version());
    const auto& kind = object.kind();
    const std::string what = kind + " " + object.name();
    if (!gv) co_return annotate(gv.error(), what);
    const TimePoint end = env.clock->now() + kKindTimeout;
    api::ResourcePtr resource;
    while (!(resource = registry->catalog().find_kind(gv->group, gv->version, kind))) {
      if (env.clock->now() >= end) {
        co_return Error{Code::bad_request, what + ": unknown kind"};
      }
      co_await env.clock->sleep_for(10ms);
    }
    client::Ref ref = ref_of(*resource).of(document);
    if (!resource->namespaced) {
      ref.ns.clear();
    } else if (ref.ns.empty()) {
      ref.ns = "default";
    }
    const auto done =
        co_await client->patch(std::move(ref), api::PatchType::apply, std::move(document),
                               {.field_manager = kApplyFieldManager, .force = true});
    if (!done) co_return annotate(done.error(), what);
    co_return Result<void>();
  }

  Task<Result<void>> apply_all(std::vector<api::Value> documents) {
    for (api::Value& document : documents) {
      if (const api::metav1::PartialObjectMetadataList list(document); list.kind() == "List") {
        for (const auto item : list.items()) {
          SKIFF_CO_CHECK(co_await apply_one(item.json()));
        }
        continue;
      }
      SKIFF_CO_CHECK(co_await apply_one(std::move(document)));
    }
    co_return Result<void>();
  }

  ClusterOptions options;
  asio::io_context io;
  VirtualClock virtual_clock;
  RealClock real_clock;
  SeededRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env;
  std::unique_ptr<store::Store> store;
  std::unique_ptr<registry::Registry> registry;
  std::unique_ptr<registry::DirectClient> client;
  std::unique_ptr<client::InformerFactory> node_informers;
  std::unique_ptr<simulated::Nodes> nodes;
  std::unique_ptr<Components> components;
  TaskGroup api_tasks;
  TaskGroup component_tasks;
  TaskGroup node_tasks;
  TaskGroup user_tasks;
};

Cluster::Cluster(ClusterOptions options) : state_(std::make_unique<State>(std::move(options))) {
  state_->run_to_completion(state_->boot());
  state_->start_nodes();
  state_->start_components();
}

Cluster::~Cluster() {
  State& s = *state_;
  for (TaskGroup* group : {&s.user_tasks, &s.component_tasks, &s.node_tasks, &s.api_tasks}) {
    s.run_to_completion(s.stop(group));
  }
  s.components.reset();
  s.run_to_completion(s.close());
}

const Env& Cluster::env() const noexcept { return state_->env; }
client::Client& Cluster::client() noexcept { return *state_->client; }
TaskGroup& Cluster::tasks() noexcept { return state_->user_tasks; }

void Cluster::run_for(Duration duration) {
  run_until([] { return false; }, duration);
}

bool Cluster::run_until(const std::function<bool()>& done, Duration limit) {
  State& s = *state_;
  bool expired = false;
  TaskGroup timer(s.env.executor);
  timer.spawn("the limit", s.set_at(s.env.clock->now() + limit, &expired));
  bool satisfied = done();
  while (!satisfied && !expired) {
    s.step();
    satisfied = done();
  }
  s.run_to_completion(s.stop(&timer));
  return satisfied;
}

void Cluster::run_to_completion(Task<void> task) { state_->run_to_completion(std::move(task)); }

Result<void> Cluster::apply(std::string_view yaml) {
  SKIFF_TRY(std::vector<api::Value> documents, api::parse_yaml_stream(yaml));
  return run(state_->apply_all(std::move(documents)));
}

void Cluster::restart_controllers() {
  State& s = *state_;
  s.run_to_completion(s.stop(&s.component_tasks));
  s.components.reset();
  s.component_tasks.reopen();
  s.start_components();
}

}  // namespace skiff::simulated

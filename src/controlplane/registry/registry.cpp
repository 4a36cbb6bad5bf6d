// The registry's public interface and startup.
#include "skiff/controlplane/registry/registry.hpp"

#include "admission/plugins.hpp"
#include "bootstrap/bootstrap.hpp"
#include "core/errors.hpp"
#include "read/read.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "storage/keys.hpp"
#include "write/managed_fields.hpp"
#include "write/write.hpp"

namespace skiff::registry {

struct Registry::State {
  Env env;
  store::Store& store;
  Options options;
  Catalog catalog;
  std::unique_ptr<Core> core;  // from start() on, which validates the service ranges
  Admission* admission = nullptr;
};

Registry::Registry(Env env, store::Store& store, Options options)
    : state_(std::make_unique<State>(
          State{env, store, options, Catalog(store, options.is_disabled), nullptr, nullptr})) {
  auto& admission = state_->options.admission;
  if (!admission) admission = std::make_shared<const AdmissionSettings>();
}

Registry::~Registry() = default;

namespace {

void connect_admission(Core& core, Admission* provider) {
  core.admission = provider;
  std::vector<PluginEntry> entries = admission::builtin_plugins(core);
  if (provider) std::ranges::move(provider->plugins(), std::back_inserter(entries));
  core.chain.assign(std::move(entries), *core.options.admission);
}

// Schedules the expiry of stored Events by their timestamps, except those younger than `min_age`.
void schedule_event_expiry(Core& core, Duration min_age = Duration::zero()) {
  const WallTime now = core.env.clock->wall();
  for (const ItemPtr& item : core.all("", "events", "")) {
    std::optional<WallTime> last;
    for (const auto& path :
         {std::initializer_list<std::string_view>{"metadata", "creationTimestamp"},
          std::initializer_list<std::string_view>{"eventTime"},
          std::initializer_list<std::string_view>{"lastTimestamp"},
          std::initializer_list<std::string_view>{"series", "lastObservedTime"}}) {
      const auto at = parse_clamped_time(scan::text(scan::find(item->value, path)));
      if (at && (!last || *at > *last)) last = *at;
    }
    // An Event from the future, after the clock was set back, counts as new.
    const Duration age = last && *last < now ? Duration(now - *last) : Duration::zero();
    if (age < min_age) continue;
    core.expiry.schedule(
        *item, std::clamp(core.options.event_ttl - age, Duration::zero(), core.options.event_ttl));
  }
}

// Writes the bootstrap objects as soon as the store accepts writes.
Task<void> write_bootstrap_later(Core* core) {
  constexpr Duration kRetryDelay = 1s;
  for (;;) {
    while (core->store.leader_role() == store::LeaderRole::none) {
      co_await core->store.leader_changed();
    }
    const Result<void> written = co_await write_bootstrap(core);
    if (written) break;
    log::warn("registry", "failed to create bootstrap objects", {{"error", written.error()}});
    co_await core->env.clock->sleep_for(kRetryDelay);
  }
}

// A server that starts or becomes the leader takes over the expiry of all Events.
Task<void> adopt_events(Core* core) {
  const auto leads = [core] { return core->store.leader_role() == store::LeaderRole::leader; };
  for (;;) {
    schedule_event_expiry(*core);
    while (leads()) co_await core->store.leader_changed();
    while (!leads()) co_await core->store.leader_changed();
  }
}

// The server that wrote an Event expires it. In case it is down, or the write was cancelled during
// its commit, any server removes overdue Events.
Task<void> adopt_overdue_events(Core* core) {
  constexpr Duration kOverdue = 5min;
  const Duration lifetime = core->options.event_ttl;
  for (;;) {
    co_await core->env.clock->sleep_for(lifetime / 4);
    schedule_event_expiry(*core, lifetime + kOverdue);
  }
}

// The registry serves requests and is never rebuilt, so each of its tasks is restarted by itself.
void spawn_restarting(Core* core, TaskGroup* group, const char* name,
                      std::function<Task<void>(Core*)> task) {
  group->spawn(name, retry_on_exception(core->env, "registry", name, std::bind_front(task, core)));
}

// The name is fixed, so a namespace gets one such Event in an Event's lifetime, from any server.
Task<void> explain_loss(Registry* registry, Clock* clock, std::string reason, std::string message,
                        std::string ns) {
  api::Document<api::corev1::Event> event;
  const std::string now = format_time(clock->wall());
  const auto edit = event.edit();
  edit.metadata().set_name(ns + "." + lower(reason)).set_namespace(ns);
  edit.involved_object().set_api_version("v1").set_kind("Namespace").set_name(ns).set_namespace(ns);
  edit.set_type("Warning").set_reason(reason).set_count(1).set_message(message);
  edit.set_first_timestamp(now).set_last_timestamp(now);
  edit.source().set_component("apiserver");
  DirectClient client(*registry, master_user("system:apiserver"));
  // It fails if the Event exists, or the namespace does not.
  (void)co_await client.create(client::ref_of<api::corev1::Event>().at(ns, ""), event.json(), {});
}

Task<void> explain_dropped_events(Registry* registry, Clock* clock, std::string ns) {
  return explain_loss(registry, clock, "EventsDropped",
                      "The server is short of memory for Events, and this namespace is among those "
                      "with the most. Its oldest were deleted.",
                      std::move(ns));
}

Task<void> explain_dropped_history(Registry* registry, Core* core) {
  for (;;) {
    const std::vector<std::string> losers = co_await core->store.history_losers();
    for (const std::string& ns : losers) {
      const std::string message = fmt::format(
          "The history of changes exceeds --history-bytes, and {} among those with the most. The "
          "oldest of these changes can no longer be shown or undone.",
          ns.empty() ? "the objects without a namespace are" : "this namespace is");
      const std::string where = ns.empty() ? "default" : ns;
      const std::string reason = ns.empty() ? "ClusterHistoryDropped" : "HistoryDropped";
      co_await explain_loss(registry, core->env.clock, reason, message, where);
    }
  }
}

}  // namespace

Task<Result<void>> Registry::start(TaskGroup& group) {
  State& s = *state_;
  SKIFF_CO_TRY(ServiceAllocator services,
               ServiceAllocator::make(s.store, *s.env.random, s.options.service_cidr,
                                      s.options.node_port_min, s.options.node_port_max));
  s.core = std::make_unique<Core>(s.env, s.store, s.catalog, s.options, std::move(services), group);
  connect_admission(*s.core, s.admission);
  // Without quorum, on a full disk, or if another server is updating the same objects, the server
  // starts and writes them later.
  if (const Result<void> written = co_await write_bootstrap(s.core.get()); !written) {
    const Code code = written.error().code;
    if (code != Code::unavailable && code != Code::conflict) co_return written;
    spawn_restarting(s.core.get(), &group, "registry: bootstrap objects", write_bootstrap_later);
  }
  spawn_restarting(s.core.get(), &group, "registry: events", adopt_events);
  spawn_restarting(s.core.get(), &group, "registry: overdue events", adopt_overdue_events);
  spawn_restarting(s.core.get(), &group, "event expiry", [this](Core* core) {
    return core->expiry.run(&core->store,
                            std::bind_front(explain_dropped_events, this, core->env.clock));
  });
  spawn_restarting(s.core.get(), &group, "registry: history losses",
                   std::bind_front(explain_dropped_history, this));
  spawn_restarting(s.core.get(), &group, "kubernetes service", ensure_kubernetes_service);
  spawn_restarting(s.core.get(), &group, "registry: stored versions", record_stored_versions);
  co_return Result<void>();
}

void Registry::set_admission(Admission* admission) {
  state_->admission = admission;
  if (state_->core) connect_admission(*state_->core, admission);
}

Admission* Registry::admission() const noexcept { return state_->admission; }

Task<Result<Value>> Registry::admit_unstored(Operation operation, Target target, Value object,
                                             WriteContext context) {
  if (operation == Operation::create)
    SKIFF_CO_CHECK(track_unstored_fields(*state_->core, target, context, object));
  const AdmissionChain& chain = state_->core->chain;
  const AdmissionRequest request{.operation = operation,
                                 .target = &target,
                                 .resource = target.resource.get(),
                                 .context = &context,
                                 .object = &object};
  SKIFF_CO_CHECK(co_await chain.call_mutating_hooks(&request, nullptr));
  ValidationProgress progress{.with_hooks = true, .only_hooks = true};
  SKIFF_CO_CHECK(chain.validate(request, progress));
  SKIFF_CO_CHECK(co_await chain.resume_validation(&request, &progress));
  co_return object;
}

Task<Result<Written>> Registry::create(Target target, Value object, WriteContext context) {
  Write write{{Write::Type::create, std::move(object)}, std::move(target)};
  return write_one(state_->core.get(), std::move(write), std::move(context));
}

Task<Result<Written>> Registry::update(Target target, Value object, WriteContext context) {
  Write write{{Write::Type::update, std::move(object)}, std::move(target)};
  return write_one(state_->core.get(), std::move(write), std::move(context));
}

Task<Result<Written>> Registry::patch(Target target, api::PatchType type, Value patch,
                                      WriteContext context) {
  Write write{{Write::Type::patch, std::move(patch), type}, std::move(target)};
  return write_one(state_->core.get(), std::move(write), std::move(context));
}

Task<Result<Written>> Registry::remove(Target target, DeleteOptions options, WriteContext context) {
  Write write;
  write.type = Write::Type::remove;
  write.target = std::move(target);
  context.dry_run = context.dry_run || options.dry_run;
  write.delete_options = std::move(options);
  return write_one(state_->core.get(), std::move(write), std::move(context));
}

Task<Result<Listing>> Registry::remove_collection(Target target, ListOptions list_options,
                                                  DeleteOptions options, WriteContext context) {
  context.dry_run = context.dry_run || options.dry_run;
  return remove_matching(state_->core.get(), std::move(target), std::move(list_options),
                         std::move(options), std::move(context));
}

Task<std::vector<Result<Written>>> Registry::batch(std::vector<Write> writes,
                                                   WriteContext context) {
  return write_many(state_->core.get(), std::move(writes), std::move(context));
}

Result<ItemPtr> Registry::get(const Target& target, const ListOptions& options) const {
  return read_one(*state_->core, target, options);
}

Result<Listing> Registry::list(const Target& target, const ListOptions& options) const {
  return read_list(*state_->core, target, options);
}

Result<std::unique_ptr<Watcher>> Registry::watch(const Target& target, const ListOptions& options,
                                                 store::Detail detail) {
  return start_watch(*state_->core, target, options, detail);
}

Task<Result<void>> Registry::catch_up() { return state_->core->barrier.wait(); }

bool Registry::needs_catch_up(std::string_view resource_version) const {
  return registry::needs_catch_up(*state_->core, resource_version);
}

Task<Result<ItemPtr>> Registry::fetch(Target target, ListOptions options, Consistency consistency) {
  if (consistency == Consistency::linearizable && needs_catch_up(options.resource_version)) {
    SKIFF_CO_CHECK(co_await catch_up());
  }
  co_return co_await read_one_at(state_->core.get(), std::move(target), std::move(options));
}

Task<Result<Listing>> Registry::fetch_list(Target target, ListOptions options,
                                           Consistency consistency, store::Detail detail) {
  if (consistency == Consistency::linearizable && needs_catch_up(options.resource_version)) {
    SKIFF_CO_CHECK(co_await catch_up());
  }
  Core* core = state_->core.get();
  co_return co_await read_list_at(core, std::move(target), std::move(options), detail);
}

Catalog& Registry::catalog() noexcept { return state_->catalog; }
store::Store& Registry::store() noexcept { return state_->store; }
Pacer& Registry::pacer() noexcept { return state_->core->pacer; }
const Options& Registry::options() const noexcept { return state_->options; }
const Env& Registry::env() const noexcept { return state_->env; }

ObjectPtr object_of(const ItemPtr& item) {
  std::shared_ptr<const void> object = item->decoded.lock();
  if (!object) object = item->decoded.set_if_empty(api::Object::wrap(item, item->value));
  return std::static_pointer_cast<const api::Object>(std::move(object));
}

Error not_found_error(const api::Resource& resource, std::string_view name) {
  return errors::not_found(resource, name);
}

Error internal_error(std::string_view reason) { return errors::internal(reason); }

}  // namespace skiff::registry

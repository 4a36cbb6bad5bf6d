// Informers and the shared informer factory.
#include "skiff/api/client/informer.hpp"

#include <set>
#include <unordered_map>

#include "skiff/api/client/reflector.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/owner_check.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace skiff::client {
namespace {

using Objects = std::map<api::NamespacedName, ObjectPtr>;
using Entry = Objects::value_type;

struct TextHash : std::hash<std::string_view> {
  using is_transparent = void;
};

// Index members are the cache's own map nodes: no copies of keys, and an order that does not
// depend on addresses, so that replays are exact.
struct ByKey {
  bool operator()(const Entry* a, const Entry* b) const { return a->first < b->first; }
};

struct Index {
  std::string name;
  Informer::IndexFunction function;
  std::unordered_map<std::string, std::set<const Entry*, ByKey>, TextHash, std::equal_to<>> members;

  void insert(const Entry* entry, const std::vector<std::string>& keys) {
    for (const std::string& key : keys) members[key].insert(entry);
  }
  void erase(const Entry* entry, const std::vector<std::string>& keys) {
    for (const std::string& key : keys) {
      const auto it = members.find(key);
      if (it == members.end()) continue;
      it->second.erase(entry);
      if (it->second.empty()) members.erase(it);
    }
  }
  void update(const Entry* entry, std::vector<std::string> before, std::vector<std::string> now) {
    if (before == now) return;
    std::ranges::sort(now);
    std::erase_if(before, [&](const auto& key) { return std::ranges::binary_search(now, key); });
    erase(entry, before);
    insert(entry, now);
  }
};

// A callback of another component, which may be destroyed before the informer.
template <class Function>
struct Callback {
  ComponentInstance owner;
  Function function;
};

std::string resource_path(const Ref& ref) {
  return api::GroupVersion{ref.group, ref.version}.to_string() + "/" + ref.resource;
}

}  // namespace

struct Informer::State final : WatchSink {
  State(Env e, Client& c, Ref r, ListOptions o)
      : env(e),
        client(&c),
        ref(std::move(r)),
        options(std::move(o)),
        synced_or_destroyed(e.executor) {}

  Env env;
  Client* client;
  Ref ref;
  ListOptions options;
  Objects objects;
  Objects listing;            // a list under way
  bool initial_list = false;  // that list goes straight into the empty cache instead
  std::vector<Index> indexes;
  std::string path = resource_path(ref);
  ObjectPtr (*transform)(const ObjectPtr&) = nullptr;
  std::deque<Callback<Handler>> handlers;  // a deque: a handler may add handlers while it runs
  std::deque<Callback<std::function<void()>>> progress;
  std::int64_t last_revision = -1;  // nothing yet
  bool started = false;
  bool destroyed = false;  // the Informer
  Signal synced_or_destroyed;
  std::string list_error;

  void call(const Callback<Handler>& handler, const ObjectPtr& previous, const ObjectPtr& current,
            const Activity::View& object) const {
    if (destroyed || !handler.owner.alive()) return;
    const ComponentScope scope(handler.owner);
    const Activity activity("watch event", object.ns, object.name, path, object.uid);
    // To skip a NetworkPolicy would allow the traffic that it denies. Its rules have an activity of
    // their own.
    if (activity.quarantined() && ref.resource != "networkpolicies") return;
    try {
      handler.function(previous, current);
    } catch (...) {
      report_exception(current ? *current : *previous);
    }
  }

  static Activity::View view_of(const api::Object& object) {
    return {.ns = object.ns(), .name = object.name(), .uid = object.uid()};
  }

  void replay(const Callback<Handler>& handler) const {
    const Objects snapshot = objects;  // a handler may make the cache change
    for (const auto& [key, object] : snapshot) call(handler, nullptr, object, view_of(*object));
  }

  // `previous` is what the indexes know of `entry`. Either object may be null.
  void reindex(std::span<Index> changed, const Entry* entry, const api::Object* previous,
               const api::Object* current) const {
    if (changed.empty()) return;
    const Activity activity("indexing", entry->first.ns, entry->first.name, path,
                            (current != nullptr ? current : previous)->uid());
    if (activity.quarantined()) return;
    for (Index& index : changed) {
      // Most indexes of pods are for features that a cluster does not use.
      auto before = index_keys(index, entry, index.members.empty() ? nullptr : previous);
      index.update(entry, std::move(before), index_keys(index, entry, current));
    }
  }

  std::vector<std::string> index_keys(Index& index, const Entry* entry,
                                      const api::Object* object) const {
    if (object == nullptr) return {};
    try {
      return index.function(*object);
    } catch (...) {
      report_exception(*object);
      // The entry's keys are unknown, and no pointer to it may outlive it.
      for (auto& bucket : index.members) bucket.second.erase(entry);
      return {};
    }
  }

  void report_exception(const api::Object& object) const {
    contain_exception(env, "informer", ref.resource + " " + object.key().to_string());
  }

  void notify_handlers(const ObjectPtr& previous, const ObjectPtr& current) {
    const Activity::View object = view_of(current ? *current : *previous);
    for (std::size_t i = 0; i < handlers.size(); ++i) call(handlers[i], previous, current, object);
  }

  void notify_progress() {
    const auto orphaned = [](const auto& callback) { return !callback.owner.alive(); };
    std::erase_if(handlers, orphaned);
    std::erase_if(progress, orphaned);
    for (std::size_t i = 0; i < progress.size() && !destroyed; ++i) progress[i].function();
  }

  Task<void> run() {
    const ScopeExit stopped([this] { started = false; });
    co_await reflect(env, client, ref, options, this);
  }

  Task<void> until_destroyed() {
    while (!destroyed) co_await synced_or_destroyed.wait();
  }
  Task<void> until_synced() {
    while (!destroyed && last_revision < 0) co_await synced_or_destroyed.wait();
  }

  static Task<void> run_scoped(std::shared_ptr<State> self) {
    const ScopeExit stopped([&] { self->started = false; });  // also if run() never begins
    if (!self->destroyed) co_await race(self->run(), self->until_destroyed());
  }

  static Task<Result<void>> wait_synced(std::shared_ptr<State> self, Duration limit) {
    if (!self->destroyed && self->last_revision < 0)
      co_await race(self->until_synced(), self->env.clock->sleep_for(limit));
    if (self->destroyed)
      co_return Error{Code::canceled, fmt::format("stopped watching {}", self->ref.resource)};
    if (self->last_revision >= 0) co_return Result<void>();
    co_return Error{Code::timeout,
                    fmt::format("timed out waiting for the list of {}{}{}", self->ref.resource,
                                self->list_error.empty() ? "" : ": ", self->list_error)};
  }

  void drop(const api::NamespacedName& key) {
    check_owner(env.executor);
    const auto it = objects.find(key);
    if (it == objects.end()) return;
    const ObjectPtr previous = it->second;
    reindex(indexes, &*it, previous.get(), nullptr);
    objects.erase(it);
    notify_handlers(previous, nullptr);
  }

  // Null if the transform leaves the object out of the cache. For handlers, it is then deleted.
  ObjectPtr transformed(const ObjectPtr& object) const {
    return transform != nullptr ? transform(object) : object;
  }

  // A handler must never see an object turn into another of the same name.
  void upsert(const api::NamespacedName& key, const ObjectPtr& object) {
    if (!object) return drop(key);
    check_owner(env.executor);
    auto it = objects.try_emplace(key).first;
    if (it->second && it->second->uid() != object->uid()) {
      drop(key);
      it = objects.try_emplace(key).first;
    }
    const ObjectPtr previous = std::exchange(it->second, object);
    reindex(indexes, &*it, previous.get(), object.get());
    notify_handlers(previous, object);
  }

  // The first list is handled in parts, so that a large one does not occupy the strand. A later
  // one is applied at once, because readers rely on a synced cache to show one state.
  void list_begin() override {
    listing.clear();
    initial_list = last_revision < 0 && objects.empty();
  }
  void list_page(std::vector<ObjectPtr> page) override {
    for (ObjectPtr& object : page) {
      api::NamespacedName key = object->key();
      object = transformed(object);
      if (initial_list) {
        upsert(key, object);
      } else if (object) {
        listing.insert_or_assign(std::move(key), std::move(object));
      }
    }
  }
  void apply_listing() {
    const Objects listed = std::exchange(listing, {});
    std::vector<api::NamespacedName> deleted;
    for (const auto& [key, object] : objects) {
      if (!listed.contains(key)) deleted.push_back(key);
    }
    for (const auto& key : deleted) drop(key);
    for (const auto& [key, object] : listed) {
      const auto it = objects.find(key);
      const bool same = it != objects.end() && it->second->uid() == object->uid() &&
                        it->second->resource_version() == object->resource_version();
      if (!same) upsert(key, object);
    }
  }
  void list_end(std::int64_t revision) override {
    if (!initial_list) apply_listing();
    const bool first = last_revision < 0;
    last_revision = revision;
    if (first) synced_or_destroyed.notify_all();
    notify_progress();
  }
  void list_failed(const Error& error) override { list_error = error.message; }
  void changes(std::span<const WatchEvent> events) override {
    for (const WatchEvent& event : events) {
      if (event.type == WatchEvent::Type::deleted) {
        drop(event.object->key());
      } else {
        upsert(event.object->key(), transformed(event.object));
      }
    }
  }
  void on_progress(std::int64_t revision) override {
    last_revision = std::max(last_revision, revision);
    notify_progress();
  }
};

Informer::Informer(Env env, Client& client, Ref ref, ListOptions options)
    : state_(std::make_shared<State>(env, client, std::move(ref), std::move(options))) {
  if (state_->path != resource_path(resources::kCustomResourceDefinitions)) return;
  set_transform([](const ObjectPtr& crd) {
    return api::Object::make(api::crd_without_schemas(crd->root()));
  });
}

Informer::~Informer() {
  state_->destroyed = true;
  if (state_.use_count() > 1) state_->synced_or_destroyed.notify_all();
}

void Informer::add_index(std::string name, IndexFunction function) {
  check_owner(state_->env.executor);
  for (const Index& index : state_->indexes) {
    if (index.name == name) return;  // components that share an informer share its indexes
  }
  Index& index = state_->indexes.emplace_back(Index{std::move(name), std::move(function), {}});
  // The cache is not empty when a component is created again after a failure.
  for (const Entry& entry : state_->objects) {
    state_->reindex({&index, 1}, &entry, nullptr, entry.second.get());
  }
}

void Informer::set_transform(ObjectPtr (*transform)(const ObjectPtr&)) {
  check_owner(state_->env.executor);
  state_->transform = transform;
}

ObjectPtr only_metadata(const ObjectPtr& object) {
  api::Value metadata = object->metadata();
  metadata.erase("annotations");
  return api::Object::make(api::Value::object({{"metadata", std::move(metadata)}}));
}

void Informer::add_handler(Handler handler) {
  check_owner(state_->env.executor);
  const Callback<Handler> added{ComponentInstance::current(), std::move(handler)};
  state_->handlers.push_back(added);
  // Constructors add handlers that use members which are not initialized yet.
  if (state_->objects.empty()) return;
  added.owner.when_created([state = state_.get(), added] { state->replay(added); });
}

void Informer::on_progress(std::function<void()> callback) {
  check_owner(state_->env.executor);
  state_->progress.push_back({ComponentInstance::current(), std::move(callback)});
}

void Informer::start(TaskGroup& group) {
  check_owner(state_->env.executor);
  if (std::exchange(state_->started, true)) return;
  group.spawn("informer " + state_->ref.resource, state_->run());
}

void Informer::start_scoped(TaskGroup& group) {
  check_owner(state_->env.executor);
  if (std::exchange(state_->started, true)) return;
  group.spawn("informer " + state_->ref.resource, State::run_scoped(state_));
}

Task<Result<void>> Informer::list_once() {
  check_owner(state_->env.executor);
  SKIFF_CO_CHECK(co_await list_into(state_->client, state_->ref, state_->options, state_.get()));
  co_return Result<void>();
}

bool Informer::synced() const noexcept { return reached(0); }

Task<void> Informer::wait_synced() { return state_->until_synced(); }

Task<Result<void>> Informer::wait_synced(Duration limit) {
  return State::wait_synced(state_, limit);
}

bool Informer::reached(std::int64_t revision) const noexcept {
  check_owner(state_->env.executor);
  return state_->last_revision >= revision;
}

const Ref& Informer::ref() const noexcept { return state_->ref; }

ObjectPtr Informer::get(const api::NamespacedName& key) const {
  check_owner(state_->env.executor);
  const auto it = state_->objects.find(key);
  if (it == state_->objects.end()) return nullptr;
  // A work queue has only keys. The first cache in which a reconcile finds its key has its object.
  Activity* activity = Activity::current();
  if (activity != nullptr && activity->view().resource.empty()) {
    activity->identify(key.ns, key.name, state_->path, it->second->uid());
  }
  return it->second;
}

const std::map<api::NamespacedName, ObjectPtr>& Informer::all() const noexcept {
  check_owner(state_->env.executor);
  return state_->objects;
}

std::vector<ObjectPtr> Informer::in_namespace(std::string_view ns) const {
  check_owner(state_->env.executor);
  std::vector<ObjectPtr> out;
  auto it = state_->objects.lower_bound(api::NamespacedName{std::string(ns), ""});
  for (; it != state_->objects.end() && it->first.ns == ns; ++it) out.push_back(it->second);
  return out;
}

std::vector<ObjectPtr> Informer::by_index(std::string_view name, std::string_view key) const {
  check_owner(state_->env.executor);
  std::vector<ObjectPtr> out;
  for (const Index& index : state_->indexes) {
    if (index.name != name) continue;
    const auto it = index.members.find(key);
    if (it == index.members.end()) return out;
    out.reserve(it->second.size());
    for (const Entry* entry : it->second) out.push_back(entry->second);
    return out;
  }
  SKIFF_ENSURE(false, "by_index was asked for an index that was never added");
  return out;
}

std::size_t Informer::count_by_index(std::string_view name, std::string_view key) const {
  check_owner(state_->env.executor);
  const auto index = std::ranges::find(state_->indexes, name, &Index::name);
  SKIFF_ENSURE(index != state_->indexes.end(), "an index was counted that was never added");
  const auto it = index->members.find(key);
  return it != index->members.end() ? it->second.size() : 0;
}

Informer& InformerFactory::get(const Ref& ref, ListOptions options) {
  check_owner(env_.executor);
  const std::string key = ref.group + "/" + ref.version + "/" + ref.resource + "/" + ref.ns + "?" +
                          options.label_selector + "&" + options.field_selector;
  auto& informer = informers_[key];
  if (!informer) {
    informer = std::make_unique<Informer>(env_, client_, ref, std::move(options));
    not_started_.push_back(informer.get());
  }
  return *informer;
}

void InformerFactory::start(TaskGroup& group) {
  for (Informer* informer : std::exchange(not_started_, {})) informer->start(group);
  // Also those that were cancelled with a failed component.
  for (const auto& [key, informer] : informers_) informer->start(group);
}

Task<void> InformerFactory::wait_synced() {
  std::vector<Informer*> all;
  for (const auto& [key, informer] : informers_) all.push_back(informer.get());
  for (Informer* informer : all) co_await informer->wait_synced();
}

Task<Result<void>> InformerFactory::list_once() {
  for (const auto& entry : informers_) SKIFF_CO_CHECK(co_await entry.second->list_once());
  co_return Result<void>();
}

}  // namespace skiff::client

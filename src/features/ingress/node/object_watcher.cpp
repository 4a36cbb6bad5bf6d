#include "node/object_watcher.hpp"

#include "skiff/api/client/reflector.hpp"

namespace skiff::ingress {

struct ObjectWatcher::WatchedObject final : client::WatchSink {
  WatchedObject(const Executor& executor, client::Ref r, NamespacedName k, std::function<void()> c)
      : resource(std::move(r)), key(std::move(k)), changed(std::move(c)), dropped(executor) {}

  void list_begin() override { listed = nullptr; }
  void list_page(std::vector<api::ObjectPtr> objects) override {
    if (!objects.empty()) listed = objects.front();
  }
  void list_end(std::int64_t /*revision*/) override {
    synced = true;
    object = std::move(listed);
    changed();
  }
  void changes(std::span<const client::WatchEvent> events) override {
    for (const client::WatchEvent& e : events) {
      object = e.type == client::WatchEvent::Type::deleted ? nullptr : e.object;
    }
    changed();
  }
  void on_progress(std::int64_t /*revision*/) override {}

  client::Ref resource;
  NamespacedName key;
  std::function<void()> changed;
  Signal dropped;
  bool wanted = true;
  bool synced = false;
  api::ObjectPtr object, listed;
};

namespace {

Task<void> until_dropped(const bool* wanted, Signal* dropped) {
  while (*wanted) co_await dropped->wait();
}

}  // namespace

ObjectWatcher::ObjectWatcher(Env env, client::Client& client, client::Ref resource,
                             std::function<void()> changed)
    : env_(env), client_(client), resource_(std::move(resource)), changed_(std::move(changed)) {}

ObjectWatcher::~ObjectWatcher() = default;

Task<void> ObjectWatcher::run(Env env, client::Client* client,
                              std::shared_ptr<WatchedObject> watched) {
  client::ListOptions options;
  options.field_selector = "metadata.name=" + watched->key.name;
  client::Ref ref = watched->resource.in(watched->key.ns);
  co_await race(client::reflect(env, client, std::move(ref), std::move(options), watched.get()),
                until_dropped(&watched->wanted, &watched->dropped));
}

// One at a time, because each request is authorized by a search of the namespace's Ingresses.
Task<void> ObjectWatcher::start(Env env, client::Client* client, TaskGroup* group,
                                std::vector<std::shared_ptr<WatchedObject>> added) {
  for (const auto& watched : added) {
    if (co_await stop_requested()) co_return;
    if (watched->wanted)
      group->spawn("watch " + watched->key.to_string(), run(env, client, watched));
    co_await yield();
  }
}

void ObjectWatcher::track(const std::set<NamespacedName>& wanted, TaskGroup& group) {
  std::erase_if(tracked_, [&](const auto& entry) {
    if (wanted.contains(entry.first)) return false;
    entry.second->wanted = false;
    entry.second->changed = [] {};
    entry.second->dropped.notify_all();
    return true;
  });
  std::vector<std::shared_ptr<WatchedObject>> added;
  for (const NamespacedName& key : wanted) {
    if (tracked_.contains(key)) continue;
    const auto watched = std::make_shared<WatchedObject>(env_.executor, resource_, key, changed_);
    tracked_.emplace(key, watched);
    added.push_back(watched);
  }
  if (!added.empty()) group.spawn("watches", start(env_, &client_, &group, std::move(added)));
}

api::ObjectPtr ObjectWatcher::get(const NamespacedName& key, bool* synced) const {
  const auto found = tracked_.find(key);
  const bool is_tracked = found != tracked_.end();
  if (synced != nullptr) *synced = is_tracked && found->second->synced;
  return is_tracked ? found->second->object : nullptr;
}

}  // namespace skiff::ingress

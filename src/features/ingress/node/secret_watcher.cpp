#include "node/secret_watcher.hpp"

#include "skiff/client/reflector.hpp"

namespace skiff::ingress {

struct SecretWatcher::WatchedSecret final : client::WatchSink {
  WatchedSecret(const Executor& executor, NamespacedName k, std::function<void()> c)
      : key(std::move(k)), changed(std::move(c)), dropped(executor) {}

  void list_begin() override { listed = nullptr; }
  void list_page(std::vector<api::ObjectPtr> objects) override {
    if (!objects.empty()) listed = objects.front();
  }
  void list_end(std::int64_t /*revision*/) override {
    synced = true;
    secret = std::move(listed);
    changed();
  }
  void changes(std::span<const client::WatchEvent> events) override {
    for (const client::WatchEvent& e : events) {
      secret = e.type == client::WatchEvent::Type::deleted ? nullptr : e.object;
    }
    changed();
  }
  void on_progress(std::int64_t /*revision*/) override {}

  NamespacedName key;
  std::function<void()> changed;
  Signal dropped;
  bool wanted = true;
  bool synced = false;
  api::ObjectPtr secret, listed;
};

namespace {

Task<void> until_dropped(const bool* wanted, Signal* dropped) {
  while (*wanted) co_await dropped->wait();
}

}  // namespace

SecretWatcher::SecretWatcher(Env env, client::Client& client, std::function<void()> changed)
    : env_(env), client_(client), changed_(std::move(changed)) {}

SecretWatcher::~SecretWatcher() = default;

Task<void> SecretWatcher::run(Env env, client::Client* client,
                              std::shared_ptr<WatchedSecret> watched) {
  client::ListOptions options;
  options.field_selector = "metadata.name=" + watched->key.name;
  client::Ref ref = client::resources::kSecrets.in(watched->key.ns);
  auto watching = client::reflect(env, client, std::move(ref), std::move(options), watched.get());
  co_await race(std::move(watching), until_dropped(&watched->wanted, &watched->dropped));
}

// One at a time, because each request is authorized by a search of the namespace's Ingresses.
Task<void> SecretWatcher::start(Env env, client::Client* client, TaskGroup* group,
                                std::vector<std::shared_ptr<WatchedSecret>> added) {
  for (const auto& watched : added) {
    if (co_await stop_requested()) co_return;
    if (watched->wanted)
      group->spawn("secret " + watched->key.to_string(), run(env, client, watched));
    co_await yield();
  }
}

void SecretWatcher::track(const std::set<NamespacedName>& wanted, TaskGroup& group) {
  std::erase_if(tracked_, [&](const auto& entry) {
    if (wanted.contains(entry.first)) return false;
    entry.second->wanted = false;
    entry.second->changed = [] {};
    entry.second->dropped.notify_all();
    return true;
  });
  std::vector<std::shared_ptr<WatchedSecret>> added;
  for (const NamespacedName& key : wanted) {
    if (tracked_.contains(key)) continue;
    const auto watched = std::make_shared<WatchedSecret>(env_.executor, key, changed_);
    tracked_.emplace(key, watched);
    added.push_back(watched);
  }
  if (!added.empty()) group.spawn("secrets", start(env_, &client_, &group, std::move(added)));
}

Ptr<corev1::Secret> SecretWatcher::get(const NamespacedName& key, bool* synced) const {
  const auto found = tracked_.find(key);
  const bool is_tracked = found != tracked_.end();
  if (synced != nullptr) *synced = is_tracked && found->second->synced;
  return Ptr<corev1::Secret>(is_tracked ? found->second->secret : nullptr);
}

}  // namespace skiff::ingress

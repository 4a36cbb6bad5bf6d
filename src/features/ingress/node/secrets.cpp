#include "node/secrets.hpp"

#include "skiff/client/reflector.hpp"

namespace skiff::ingress {

struct Secrets::WatchedSecret final : client::WatchSink {
  WatchedSecret(const Executor& executor, NamespacedName k, std::function<void()> c)
      : key(std::move(k)), changed(std::move(c)), dropped(executor) {}

  void list_begin() override { listed = nullptr; }
  void list_page(std::vector<api::ObjectPtr> objects) override {
    if (!objects.empty()) listed = objects.front();
  }
  void list_end(std::int64_t /*revision*/) override {
    known = true;
    secret = std::move(listed);
    changed();
  }
  void changes(std::span<const client::WatchEvent> events) override {
    for (const client::WatchEvent& e : events) {
      secret = e.type == client::WatchEvent::Type::deleted ? nullptr : e.object;
    }
    changed();
  }
  void reached(std::int64_t /*revision*/) override {}

  NamespacedName key;
  std::function<void()> changed;
  Signal dropped;
  bool wanted = true;
  bool known = false;
  api::ObjectPtr secret, listed;
};

namespace {

Task<void> until_dropped(const bool* wanted, Signal* dropped) {
  while (*wanted) co_await dropped->wait();
}

}  // namespace

Secrets::Secrets(Env env, client::Client& client, std::function<void()> changed)
    : env_(env), client_(client), changed_(std::move(changed)) {}

Secrets::~Secrets() = default;

Task<void> Secrets::run(Env env, client::Client* client, std::shared_ptr<WatchedSecret> one) {
  client::ListOptions options;
  options.field_selector = "metadata.name=" + one->key.name;
  client::Ref ref = client::resources::kSecrets.in(one->key.ns);
  auto follow = client::reflect(env, client, std::move(ref), std::move(options), one.get());
  co_await race(std::move(follow), until_dropped(&one->wanted, &one->dropped));
}

// One at a time, because each request is authorized by a search of the namespace's Ingresses.
Task<void> Secrets::start(Env env, client::Client* client, TaskGroup* group,
                          std::vector<std::shared_ptr<WatchedSecret>> added) {
  for (const auto& one : added) {
    if (co_await stop_requested()) co_return;
    if (one->wanted) group->spawn("secret " + one->key.to_string(), run(env, client, one));
    co_await yield();
  }
}

void Secrets::follow(const std::set<NamespacedName>& wanted, TaskGroup& group) {
  std::erase_if(followed_, [&](const auto& entry) {
    if (wanted.contains(entry.first)) return false;
    entry.second->wanted = false;
    entry.second->changed = [] {};
    entry.second->dropped.notify_all();
    return true;
  });
  std::vector<std::shared_ptr<WatchedSecret>> added;
  for (const NamespacedName& key : wanted) {
    if (followed_.contains(key)) continue;
    const auto one = std::make_shared<WatchedSecret>(env_.executor, key, changed_);
    followed_.emplace(key, one);
    added.push_back(one);
  }
  if (!added.empty()) group.spawn("secrets", start(env_, &client_, &group, std::move(added)));
}

Ptr<corev1::Secret> Secrets::get(const NamespacedName& key, bool* known) const {
  const auto found = followed_.find(key);
  const bool there = found != followed_.end();
  if (known != nullptr) *known = there && found->second->known;
  return Ptr<corev1::Secret>(there ? found->second->secret : nullptr);
}

}  // namespace skiff::ingress

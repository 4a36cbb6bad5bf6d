#include "node/object_watcher.hpp"

namespace skiff::ingress {

ObjectWatcher::ObjectWatcher(Env env, client::Client& client, client::Ref resource,
                             std::function<void()> changed)
    : env_(env), client_(client), resource_(std::move(resource)), changed_(std::move(changed)) {}

// One at a time, because each request is authorized by a search of the namespace's Ingresses.
Task<void> ObjectWatcher::start(TaskGroup* group, std::vector<NamespacedName> added) {
  for (const NamespacedName& key : added) {
    if (co_await stop_requested()) co_return;
    if (tracked_.contains(key)) tracked_.at(key).start_scoped(*group);
    co_await yield();
  }
}

void ObjectWatcher::track(const std::set<NamespacedName>& wanted, TaskGroup& group) {
  std::erase_if(tracked_, [&](const auto& entry) { return !wanted.contains(entry.first); });
  std::vector<NamespacedName> added;
  for (const NamespacedName& key : wanted) {
    if (tracked_.contains(key)) continue;
    const client::ListOptions by_name{.field_selector = "metadata.name=" + key.name};
    client::Informer& informer =
        tracked_.try_emplace(key, env_, client_, resource_.in(key.ns), by_name).first->second;
    // Not a handler, because a first list without the object is a change too.
    informer.on_progress([this, &informer, key, seen = std::optional<api::ObjectPtr>()]() mutable {
      const api::ObjectPtr current = informer.get(key);
      if (std::exchange(seen, current) != current) changed_();
    });
    added.push_back(key);
  }
  if (!added.empty()) group.spawn("watches", start(&group, std::move(added)));
}

api::ObjectPtr ObjectWatcher::get(const NamespacedName& key, bool* synced) const {
  const auto found = tracked_.find(key);
  const bool is_tracked = found != tracked_.end();
  if (synced != nullptr) *synced = is_tracked && found->second.synced();
  return is_tracked ? found->second.get(key) : nullptr;
}

}  // namespace skiff::ingress

// Watches individual Secrets or ConfigMaps by name, because a node may read only those it needs.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "skiff/api/client/informer.hpp"
#include "skiff/features/ingress/api_types.hpp"

namespace skiff::ingress {

class ObjectWatcher {
 public:
  // `changed` is called when one of the objects is created, updated or deleted.
  ObjectWatcher(Env env, client::Client& client, client::Ref resource,
                std::function<void()> changed);

  // Sets the objects to watch. The watches run in `group`, whose tasks this object outlives.
  void track(const std::set<NamespacedName>& wanted, TaskGroup& group);
  // Null when there is none. `synced` (may be null) says whether that is certain yet.
  api::ObjectPtr get(const NamespacedName& key, bool* synced) const;

 private:
  Task<void> start(TaskGroup* group, std::vector<NamespacedName> added);

  Env env_;
  client::Client& client_;
  client::Ref resource_;
  std::function<void()> changed_;
  std::map<NamespacedName, client::Informer> tracked_;
};

}  // namespace skiff::ingress

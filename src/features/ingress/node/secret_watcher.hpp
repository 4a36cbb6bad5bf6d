// Watches individual Secrets by name, because a node may read only those it needs.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>

#include "skiff/client/client.hpp"
#include "skiff/ingress/api_types.hpp"

namespace skiff::ingress {

class SecretWatcher {
 public:
  // `changed` is called when one of the Secrets is created, updated or deleted.
  SecretWatcher(Env env, client::Client& client, std::function<void()> changed);
  ~SecretWatcher();

  // Sets the Secrets to watch. The watches run in `group`.
  void track(const std::set<NamespacedName>& wanted, TaskGroup& group);
  // Null when there is none. `synced` (may be null) says whether that is certain yet.
  Ptr<corev1::Secret> get(const NamespacedName& key, bool* synced) const;

 private:
  struct WatchedSecret;
  static Task<void> start(Env env, client::Client* client, TaskGroup* group,
                          std::vector<std::shared_ptr<WatchedSecret>> added);
  static Task<void> run(Env env, client::Client* client, std::shared_ptr<WatchedSecret> watched);

  Env env_;
  client::Client& client_;
  std::function<void()> changed_;
  std::map<NamespacedName, std::shared_ptr<WatchedSecret>> tracked_;
};

}  // namespace skiff::ingress

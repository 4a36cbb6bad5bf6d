// Caches the objects that this node's pods use, such as ConfigMaps and Secrets. Each is watched by
// name while in use, so the node sees changes without listing unrelated objects.
// Namespaces share a bounded number of watches; objects without one are read once a minute.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::kubelet {

class ObjectCache {
 public:
  ObjectCache(Env env, client::Client& client);
  ~ObjectCache();

  // Called with the user's id when an object it holds may have changed.
  void on_change(std::function<void(const std::string& user)> callback) {
    callback_ = std::move(callback);
  }

  // Declares that `user` (a pod's uid) uses this object; the first use starts the watch. A
  // reference without a name stands for all objects of a cluster-scoped resource.
  void use(const std::string& user, const client::Ref& ref);
  // Whether an object of `user` has been left without a watch.
  bool is_polled(const std::string& user) const { return polling_users_.contains(user); }
  // Ends all uses of `user`.
  void release(const std::string& user);

  // Waits until the object's state is known. not_found when it does not exist; timeout if the node
  // cannot list it; canceled if its watch ends meanwhile.
  Task<Result<api::ObjectPtr>> get(client::Ref ref);
  // The same for a reference without a name, which must be in use.
  Task<Result<std::vector<api::ObjectPtr>>> list(client::Ref ref);

  Task<void> stop();

 private:
  struct Watched;
  static std::string key_of(const client::Ref& ref);
  void poll_for(const std::string& user);
  Task<void> poll();

  Env env_;
  client::Client& client_;
  std::function<void(const std::string&)> callback_;
  std::map<std::string, std::unique_ptr<Watched>> watched_;
  Shares shares_;
  std::set<std::string> polling_users_;  // of objects without a watch
  bool polling_ = false;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet

// Watches individual Secrets or ConfigMaps by name, because a node may read only those it needs.
// Namespaces share a bounded number of watches; objects without one are read once a minute,
// and one of each namespace gets an Event.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/features/ingress/api_types.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::ingress {

class ObjectWatcher {
 public:
  // `changed` is called when one of the objects is created, updated or deleted.
  ObjectWatcher(Env env, client::Client& client, client::EventRecorder& events,
                client::Ref resource, std::function<void()> changed);

  // Sets the objects to watch. `group` is the same in all calls, and this object outlives its
  // tasks.
  void track(const std::set<NamespacedName>& wanted, TaskGroup& group);
  // Null when there is none. `synced` (may be null) says whether that is certain yet.
  api::ObjectPtr get(const NamespacedName& key, bool* synced) const;
  // Whether that is certain for all of them.
  bool synced() const;

 private:
  struct Tracked {
    std::optional<api::ObjectPtr> object;  // unset until it is known whether it exists
    Shares::Lease lease;
    std::unique_ptr<client::Informer> informer;  // only while the lease is held
  };
  void watch(const NamespacedName& key, Tracked& tracked, TaskGroup& group);
  void record(Tracked& tracked, api::ObjectPtr current);
  Task<void> poll();
  Task<void> wait_unread();
  Task<void> read_unwatched(bool only_unknown);

  Env env_;
  client::Client& client_;
  client::EventRecorder& events_;
  client::Ref resource_;
  std::function<void()> changed_;
  Shares watches_;
  std::map<NamespacedName, Tracked> tracked_;
  bool polling_ = false;
  bool has_unread_ = false;  // track() has left objects that are neither known nor watched
  Signal unread_;
};

}  // namespace skiff::ingress

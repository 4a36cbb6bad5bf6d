// Informer: a local cache of one resource, kept current by list and watch.
//
// start() spawns the list-and-watch task. Handlers run on the informer's strand for every change,
// in order, after the cache is updated. Readers share ObjectPtr with the rest of the process. A
// broken watch resumes from the last revision seen. An expired one causes a relist, whose
// differences from the cache reach the handlers as ordinary changes.
//
// CustomResourceDefinitions are cached without their schemas, which can take megabytes.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/client/client.hpp"

namespace skiff::client {

// A transform: a copy with only the metadata, less annotations and managedFields.
ObjectPtr only_metadata(const ObjectPtr& object);

class Informer {
 public:
  // previous is null for an added object, current null for a deleted one.
  using Handler = std::function<void(const ObjectPtr& previous, const ObjectPtr& current)>;
  // Keys of an index for an object, e.g. the node of a pod.
  using IndexFunction = std::function<std::vector<std::string>(const api::Object&)>;

  Informer(Env env, Client& client, Ref ref, ListOptions options = {});
  ~Informer();
  Informer(const Informer&) = delete;
  Informer& operator=(const Informer&) = delete;

  // Caches the result of `transform` in place of each object, so that the store can page out what
  // the reader does not need. Call it before the start, and not on a shared informer.
  void set_transform(ObjectPtr (*transform)(const ObjectPtr&));
  // Also indexes the objects that are already cached. Does nothing if the name exists.
  void add_index(std::string name, IndexFunction function);
  // Handlers added after the first sync are called for every cached object. Handlers must outlive
  // the informer or the informer's task group's cancellation.
  void add_handler(Handler handler);

  // Lists and watches until `group` is cancelled. The informer outlives the group's tasks. Does
  // nothing if it is running already.
  void start(TaskGroup& group);
  // The same for an informer that is needed only for a while: destroying it ends the watch, and no
  // handler is called afterwards. Costs two more coroutines.
  void start_scoped(TaskGroup& group);
  // Instead of a start: fills the cache with one list, which is not retried.
  Task<Result<void>> list_once();

  bool synced() const noexcept;
  // Waits as long as the lists fail, so it is for components that can do nothing without the cache.
  Task<void> wait_synced();
  // Fails with Code::timeout after `limit`, naming the last list's error, and with Code::canceled
  // if the informer is destroyed meanwhile.
  Task<Result<void>> wait_synced(Duration limit);
  // Whether this cache reflects `revision`, a resourceVersion of an object of this resource.
  bool reached(std::int64_t revision) const noexcept;
  // Called after the handlers, once per batch of changes. Same lifetime rule as for handlers.
  void on_progress(std::function<void()> callback);
  const Ref& ref() const noexcept;

  ObjectPtr get(const api::NamespacedName& key) const;  // null when absent
  ObjectPtr get(std::string ns, std::string name) const {
    return get({std::move(ns), std::move(name)});
  }
  const std::map<api::NamespacedName, ObjectPtr>& all() const noexcept;
  std::vector<ObjectPtr> in_namespace(std::string_view ns) const;
  std::vector<ObjectPtr> by_index(std::string_view name, std::string_view key) const;
  std::size_t count_by_index(std::string_view name, std::string_view key) const;

 private:
  struct State;
  std::shared_ptr<State> state_;  // shared with tasks that may outlive the informer
};

// Informers shared by all components of a process: one list and watch per resource. Call get()
// before start().
class InformerFactory {
 public:
  InformerFactory(Env env, Client& client) : env_(env), client_(client) {}
  Informer& get(const Ref& ref, ListOptions options = {});
  void start(TaskGroup& group);
  Task<void> wait_synced();
  Task<Result<void>> list_once();  // stops at the first error
  Client& client() const noexcept { return client_; }
  // Keeps what handlers refer to alive as long as the informers.
  void keep(std::shared_ptr<void> state) { kept_.push_back(std::move(state)); }

 private:
  Env env_;
  Client& client_;
  std::vector<std::shared_ptr<void>> kept_;  // outlives the informers
  std::map<std::string, std::unique_ptr<Informer>> informers_;
  std::vector<Informer*> not_started_;
};

}  // namespace skiff::client

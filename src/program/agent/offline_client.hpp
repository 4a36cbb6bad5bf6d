// A Client decorator that records a node's reads on disk and answers them from there while no
// server is reachable. The model is OpenYurt's YurtHub; see
// docs/decisions/0031-unattended-nodes.md.
//
// While offline, writes fail at once and their callers retry. Pod statuses among them are still
// applied to the cached EndpointSlices, because pods get new addresses after a reboot. When a
// server responds again, watches of cached lists expire, so that informers relist. Used on the
// node's strand.
#pragma once

#include "offline_store.hpp"

namespace skiff::agent {

class OfflineClient final : public client::Client {
 public:
  // `server` and `store` outlive this.
  OfflineClient(Env env, client::Client& server, OfflineStore& store, std::string node_name);

  // Spawns the tasks that probe the server, write the cache and remove unused responses.
  void start(TaskGroup& group);
  // Until then, a cached list is requested again and again instead of being served.
  void wait_for_server_until(TimePoint time) noexcept { patient_until_ = time; }

  // The cached list of this node's pods, and the cached response to get(). Null if there is none.
  CachedResponsePtr own_pods() const;
  api::ObjectPtr cached_object(const client::Ref& ref) const;

  using Ref = client::Ref;
  using Value = api::Value;
  using ObjectPtr = api::ObjectPtr;
  Task<Result<ObjectPtr>> get(Ref ref) override;
  // Returns all pages at once.
  Task<Result<client::List>> list(Ref ref, api::ListOptions options) override;
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(Ref ref,
                                                           api::ListOptions options) override;
  // ServiceAccount tokens are cached too. Offline, they may have expired.
  Task<Result<ObjectPtr>> create(Ref ref, Value object, client::WriteOptions options) override;
  Task<Result<ObjectPtr>> update(Ref ref, Value object, client::WriteOptions options) override;
  Task<Result<ObjectPtr>> patch(Ref ref, api::PatchType type, Value patch,
                                client::WriteOptions options) override;
  Task<Result<ObjectPtr>> remove(Ref ref, api::DeleteOptions options) override;
  Task<std::vector<Result<ObjectPtr>>> batch(std::vector<client::Write> writes) override;

 private:
  class RecordingWatch;
  class OfflineWatch;

  // When a request gives up on the server, if there is a cached response to use instead.
  enum class Fallback : std::uint8_t { none, on_error, after_timeout };
  template <class T>
  Task<Result<T>> call(Task<Result<T>> request, Fallback fallback);
  Task<Result<ObjectPtr>> read_object(std::string key, CachedResponse::Verb verb, Ref ref,
                                      Task<Result<ObjectPtr>> request);
  Task<Result<client::List>> list_all_pages(Ref ref, api::ListOptions options);
  Task<void> record_list(CachedResponsePtr cached, const client::List* fresh);
  Urgency urgency_in(const CachedResponse& response, const ObjectPtr& before,
                     const ObjectPtr& now) const;
  // Returns a cached object as it is served offline.
  ObjectPtr offline_view(const ObjectPtr& object) const;
  Task<void> probe_server();
  Task<void> collect_garbage();
  ObjectPtr find_pod(const std::string& uid) const;  // of this node; null if there is none

  Env env_;
  client::Client& server_;
  OfflineStore& store_;
  std::string node_name_;
  std::string own_pods_key_;
  TimePoint patient_until_{};
  bool offline_ = false;
  std::map<std::string, Value> statuses_;  // by pod UID: the statuses that are not written yet
  Signal changed_;                         // offline_ or statuses_
};

}  // namespace skiff::agent

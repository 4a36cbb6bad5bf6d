#include "common/object_cache.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxObjectWatches = 1000;
constexpr Duration kObjectPollPeriod = 1min, kFirstListTimeout = 10s;

}  // namespace

struct ObjectCache::Watched {
  Watched(Env env, client::Client& client, const client::Ref& ref)
      : informer(env, client, ref.at(ref.ns, ""),
                 {.field_selector = ref.name.empty() ? "" : "metadata.name=" + ref.name}) {}

  client::Informer informer;
  std::set<std::string> users;
  Shares::Lease lease;
};

ObjectCache::ObjectCache(Env env, client::Client& client)
    : env_(env),
      client_(client),
      shares_(kMaxObjectWatches, Shares::WhenLargest::refuse, "watches"),
      tasks_(env.executor) {}

ObjectCache::~ObjectCache() = default;

std::string ObjectCache::key_of(const client::Ref& ref) {
  return ref.resource + "/" + ref.ns + "/" + ref.name;
}

void ObjectCache::use(const std::string& user, const client::Ref& ref) {
  const std::string key = key_of(ref);
  if (!watched_.contains(key)) {
    Shares::Lease lease;
    if (!ref.ns.empty()) {
      lease = shares_.acquire(ref.ns);
      if (!lease) return poll_for(user);
      lease.on_revoked([this, key] {
        const std::unique_ptr<Watched> lost = std::move(watched_.extract(key).mapped());
        for (const std::string& u : lost->users) poll_for(u);
      });
    }
    Watched* raw = (watched_[key] = std::make_unique<Watched>(env_, client_, ref)).get();
    raw->lease = std::move(lease);
    raw->informer.add_handler([this, raw](const api::ObjectPtr&, const api::ObjectPtr&) {
      const std::set<std::string> users = raw->users;
      for (const std::string& u : users) {
        if (callback_) callback_(u);
      }
    });
    raw->informer.start_scoped(tasks_);
  }
  watched_.at(key)->users.insert(user);
}

void ObjectCache::poll_for(const std::string& user) {
  polling_users_.insert(user);
  if (!std::exchange(polling_, true)) tasks_.spawn("poll objects", poll());
}

Task<void> ObjectCache::poll() {
  for (;;) {
    co_await env_.clock->sleep_for(kObjectPollPeriod);
    for (const std::string& user : polling_users_) {
      if (callback_) callback_(user);
    }
  }
}

void ObjectCache::release(const std::string& user) {
  polling_users_.erase(user);
  for (const auto& [key, watched] : watched_) watched->users.erase(user);
  std::erase_if(watched_, [](const auto& entry) { return entry.second->users.empty(); });
}

Task<Result<api::ObjectPtr>> ObjectCache::get(client::Ref ref) {
  co_await yield();  // callers loop over the references of a pod, and nothing below need suspend
  const auto it = watched_.find(key_of(ref));
  if (it == watched_.end()) co_return co_await client_.get(ref);
  client::Informer& informer = it->second->informer;
  SKIFF_CO_CHECK(co_await informer.wait_synced(kFirstListTimeout));
  if (api::ObjectPtr object = informer.get(ref.ns, ref.name)) co_return object;
  const std::string kind = ref.resource == "secrets" ? "secret" : "configmap";
  co_return Error{Code::not_found, kind + " \"" + ref.name + "\" not found"};
}

Task<Result<std::vector<api::ObjectPtr>>> ObjectCache::list(client::Ref ref) {
  client::Informer& informer = watched_.at(key_of(ref))->informer;
  SKIFF_CO_CHECK(co_await informer.wait_synced(kFirstListTimeout));
  co_return informer.in_namespace("");
}

Task<void> ObjectCache::stop() {
  watched_.clear();
  co_await tasks_.cancel_and_join();
}

}  // namespace skiff::kubelet

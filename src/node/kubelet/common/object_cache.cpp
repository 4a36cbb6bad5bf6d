#include "common/object_cache.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxObjectWatches = 1000;
constexpr Duration kObjectPollPeriod = 1min, kFirstListTimeout = 10s;

}  // namespace

struct ObjectCache::Watched {
  Watched(Env env, client::Client& client, const client::Ref& ref)
      : key{ref.ns, ref.name},
        informer(env, client, ref.at(ref.ns, ""), by_name(ref.name)),
        group(env.executor) {}

  static client::ListOptions by_name(const std::string& name) {
    client::ListOptions options;
    if (!name.empty()) options.field_selector = "metadata.name=" + name;
    return options;
  }

  api::NamespacedName key;
  client::Informer informer;
  TaskGroup group;
  std::set<std::string> users;
  Shares::Lease lease;
};

ObjectCache::ObjectCache(Env env, client::Client& client)
    : env_(env),
      client_(client),
      shares_(kMaxObjectWatches, Shares::WhenLargest::refuse),
      poller_(env.executor),
      retiring_(env.executor) {}

ObjectCache::~ObjectCache() = default;

void ObjectCache::on_change(std::function<void(const std::string&)> callback) {
  callback_ = std::move(callback);
}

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
        const std::shared_ptr<Watched> lost = watched_.extract(key).mapped();
        for (const std::string& u : lost->users) poll_for(u);
        retire(lost);
      });
    }
    Watched* raw = (watched_[key] = std::make_shared<Watched>(env_, client_, ref)).get();
    raw->lease = std::move(lease);
    raw->informer.add_handler([this, raw](const api::ObjectPtr&, const api::ObjectPtr&) {
      const std::set<std::string> users = raw->users;
      for (const std::string& u : users) {
        if (callback_) callback_(u);
      }
    });
    raw->informer.start(raw->group);
  }
  watched_.at(key)->users.insert(user);
}

void ObjectCache::poll_for(const std::string& user) {
  polling_users_.insert(user);
  if (poller_.size() == 0) poller_.spawn("poll objects", poll());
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
  for (auto it = watched_.begin(); it != watched_.end();) {
    it->second->users.erase(user);
    if (it->second->users.empty()) {
      retire(std::move(it->second));
      it = watched_.erase(it);
    } else {
      ++it;
    }
  }
}

void ObjectCache::retire(std::shared_ptr<Watched> watched) {
  watched->lease = Shares::Lease();
  watched->group.cancel();
  retiring_.spawn("retire watch", shut_down(std::move(watched)));
}

Task<void> ObjectCache::shut_down(std::shared_ptr<Watched> watched) {
  co_await watched->group.join();
}

Task<Result<void>> ObjectCache::wait_synced(Watched* watched) {
  client::Informer& informer = watched->informer;
  if (!informer.synced())
    co_await race(informer.wait_synced(), env_.clock->sleep_for(kFirstListTimeout));
  if (informer.synced()) co_return Result<void>();
  co_return Error{Code::timeout, "timed out waiting for the list of " + informer.ref().resource};
}

Task<Result<api::ObjectPtr>> ObjectCache::get(client::Ref ref) {
  co_await yield();  // callers loop over the references of a pod, and nothing below need suspend
  const auto it = watched_.find(key_of(ref));
  if (it == watched_.end()) co_return co_await client_.get(ref);
  const std::shared_ptr<Watched> watched = it->second;
  SKIFF_CO_CHECK(co_await wait_synced(watched.get()));
  if (api::ObjectPtr object = watched->informer.get(watched->key)) co_return object;
  const std::string kind = ref.resource == "secrets" ? "secret" : "configmap";
  co_return Error{Code::not_found, kind + " \"" + ref.name + "\" not found"};
}

Task<Result<std::vector<api::ObjectPtr>>> ObjectCache::list(client::Ref ref) {
  const std::shared_ptr<Watched> watched = watched_.at(key_of(ref));
  SKIFF_CO_CHECK(co_await wait_synced(watched.get()));
  co_return watched->informer.in_namespace("");
}

Task<void> ObjectCache::stop() {
  for (auto& [key, watched] : watched_) retire(std::move(watched));
  watched_.clear();
  poller_.cancel();
  co_await poller_.join();
  co_await retiring_.join();
}

}  // namespace skiff::kubelet

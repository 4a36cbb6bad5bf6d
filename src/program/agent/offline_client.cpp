#include "offline_client.hpp"

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/client/reflector.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::agent {
namespace {

using api::authenticationv1::TokenRequest;
using Verb = CachedResponse::Verb;

constexpr Duration kFallbackTimeout = 5s;
constexpr Duration kProbePeriod = 2s;
constexpr Duration kListRetryDelay = 250ms;
constexpr Duration kCollectionPeriod = 10min;
// The resourceVersion of cached lists and of locally changed objects. The server never uses it for
// these, so a relist replaces them.
constexpr const char* kOfflineVersion = "0";

Error offline_error() { return unavailable("no server is reachable"); }

// Unauthorized counts, because a certificate may have expired during the outage.
bool is_outage(const Error& error) {
  return error.code == Code::unavailable || error.code == Code::timeout ||
         error.code == Code::unauthorized;
}

std::string list_key(const client::Ref& ref, const api::ListOptions& options) {
  return "LIST " + client::path_of(ref) + " " + options.label_selector + " " +
         options.field_selector;
}

std::string get_key(const client::Ref& ref) { return "GET " + client::path_of(ref); }

// Sets an EndpointSlice endpoint from its pod's status, as the EndpointSlice controller would.
void apply_pod_status(api::Editor<api::discoveryv1::Endpoint> endpoint,
                      api::corev1::PodStatus status, bool v6) {
  bool ready = false;
  for (const auto entry : status.pod_ips()) {
    const auto& ip = entry.ip();
    if (ip.empty() || (ip.find(':') != std::string::npos) != v6) continue;
    endpoint.set_addresses(std::vector<std::string>{ip});
    ready = api::find_condition(status, "Ready").status() == "True";
  }
  const auto conditions = endpoint.conditions();
  conditions.set_serving(ready).set_ready(ready && !conditions.view().terminating());
}

}  // namespace

// Applies a server's watch to the cached list.
class OfflineClient::RecordingWatch final : public client::WatchStream {
 public:
  RecordingWatch(OfflineClient& client, CachedResponsePtr list, std::unique_ptr<WatchStream> stream)
      : client_(client), list_(std::move(list)), stream_(std::move(stream)) {
    ++list_->watches;
  }
  ~RecordingWatch() override {
    --list_->watches;
    list_->used = true;
  }

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    SKIFF_CO_TRY(std::vector<client::WatchEvent> events, co_await stream_->next());
    for (const client::WatchEvent& event : events) {
      if (event.type == api::EventType::bookmark) continue;
      // Several informers may watch the same list.
      const std::int64_t revision = client::parse_revision(event.object->resource_version());
      if (revision <= list_->revision) continue;
      list_->revision = revision;
      const ObjectPtr now = event.type == api::EventType::deleted ? nullptr : event.object;
      const ObjectPtr before = std::exchange(list_->objects[event.object->key()], now);
      if (!now) list_->objects.erase(event.object->key());
      client_.store_.changed(list_, client_.urgency_in(*list_, before, now));
    }
    co_await client_.store_.wait_until_durable(list_);
    co_return events;
  }

 private:
  OfflineClient& client_;
  CachedResponsePtr list_;
  std::unique_ptr<WatchStream> stream_;
};

// Follows a list that was served from the cache: reports local changes until a server is back.
class OfflineClient::OfflineWatch final : public client::WatchStream {
 public:
  OfflineWatch(OfflineClient& client, CachedResponsePtr list)
      : client_(client), list_(std::move(list)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    while (client_.offline_) {
      std::vector<client::WatchEvent> events;
      for (const auto& [key, cached] : list_->objects) {
        const ObjectPtr object = client_.offline_view(cached);
        if (object == cached || sent_[key] == object->json()) continue;
        sent_[key] = object->json();
        events.push_back({api::EventType::modified, object, 0});
      }
      if (!events.empty()) co_return events;
      co_await client_.changed_.wait();
    }
    co_return Error{Code::expired, "the offline watch ended because a server is reachable again"};
  }

 private:
  OfflineClient& client_;
  CachedResponsePtr list_;
  std::map<api::NamespacedName, std::string> sent_;
};

OfflineClient::OfflineClient(Env env, client::Client& server, OfflineStore& store,
                             std::string node_name)
    : env_(env),
      server_(server),
      store_(store),
      node_name_(std::move(node_name)),
      own_pods_key_(list_key(client::resources::kPods, api::select_by_node(node_name_))),
      changed_(env.executor) {}

void OfflineClient::start(TaskGroup& group) {
  group.spawn("offline cache: probe", probe_server());
  group.spawn("offline cache: write", store_.run());
  group.spawn("offline cache: garbage collection", collect_garbage());
}

CachedResponsePtr OfflineClient::own_pods() const { return store_.find(own_pods_key_); }

api::ObjectPtr OfflineClient::cached_object(const client::Ref& ref) const {
  const CachedResponsePtr response = store_.find(get_key(ref));
  return response && !response->objects.empty() ? response->objects.begin()->second : nullptr;
}

Urgency OfflineClient::urgency_in(const CachedResponse& response, const ObjectPtr& before,
                                  const ObjectPtr& now) const {
  const bool starts_them =
      store_.pods() != CachedPods::for_network && response.key == own_pods_key_;
  return urgency_of(store_.pods(), starts_them, before, now);
}

template <class T>
Task<Result<T>> OfflineClient::call(Task<Result<T>> request, Fallback fallback) {
  if (offline_) co_return offline_error();
  if (fallback == Fallback::none) co_return co_await std::move(request);
  const Duration timeout = fallback == Fallback::after_timeout ? kFallbackTimeout : Duration(1h);
  Result<T> result = co_await with_timeout(*env_.clock, timeout, "API request", std::move(request));
  if (result || !is_outage(result.error()) || env_.clock->now() < patient_until_) co_return result;
  if (!std::exchange(offline_, true)) {
    log::warn("agent", "no server is reachable; using the offline cache",
              {{"error", result.error()}});
    changed_.notify_all();
  }
  co_return result;
}

Task<void> OfflineClient::probe_server() {
  const Ref node = client::resources::kNodes.at("", node_name_);
  for (;;) {
    while (!offline_) co_await changed_.wait();
    co_await env_.clock->sleep_for(kProbePeriod);
    const Result<ObjectPtr> response = co_await server_.get(node);
    if (!response && is_outage(response.error())) continue;
    log::info("agent", "a server is reachable again");
    offline_ = false;
    statuses_.clear();
    changed_.notify_all();
  }
}

Task<Result<api::ObjectPtr>> OfflineClient::read_object(std::string key, Verb verb, Ref ref,
                                                        Task<Result<ObjectPtr>> request) {
  const Result<ObjectPtr> result = co_await call(
      std::move(request), store_.find(key) ? Fallback::after_timeout : Fallback::none);
  if (result) {
    const CachedResponsePtr response = store_.find_or_add(key, verb, std::move(ref));
    ObjectPtr& cached =
        response->objects.empty() ? response->objects[{}] : response->objects.begin()->second;
    store_.changed(response, urgency_in(*response, cached, *result));
    cached = *result;
    co_return result;
  }
  const Code code = result.error().code;
  // A pod with an optional reference needs to know that the object is absent. This entry goes when
  // the node may no longer ask for it.
  if (code == Code::not_found && (ref.resource == "secrets" || ref.resource == "configmaps")) {
    const bool known = store_.find(key) != nullptr;
    const CachedResponsePtr absent = store_.find_or_add(key, verb, std::move(ref));
    if (!known || !absent->objects.empty()) store_.changed(absent);
    absent->objects.clear();
    co_return result;
  }
  const CachedResponsePtr response = store_.find(key);
  if (!response) co_return result;
  if (is_outage(result.error()) && response->objects.empty()) {
    co_return Error{Code::not_found, ref.resource + " \"" + ref.name + "\" not found"};
  }
  if (is_outage(result.error())) co_return offline_view(response->objects.begin()->second);
  if (code == Code::not_found || code == Code::forbidden) co_await store_.remove(response);
  co_return result;
}

Task<Result<api::ObjectPtr>> OfflineClient::get(Ref ref) {
  if (ref.resource == "leases") return call(server_.get(ref), Fallback::none);
  return read_object(get_key(ref), Verb::get, ref, server_.get(ref));
}

Task<Result<client::List>> OfflineClient::list_all_pages(Ref ref, api::ListOptions options) {
  client::List all;
  do {
    SKIFF_CO_TRY(client::List page, co_await server_.list(ref, options));
    all.items.insert(all.items.end(), page.items.begin(), page.items.end());
    all.resource_version = page.resource_version;
    options.continue_token = page.continue_token;
    options.resource_version.clear();
    options.resource_version_match.clear();
  } while (!options.continue_token.empty());
  co_return all;
}

Task<Result<client::List>> OfflineClient::list(Ref ref, api::ListOptions options) {
  if (options.resource_version_match == "Exact")  // the cache has no history
    co_return co_await call(list_all_pages(ref, std::move(options)), Fallback::none);
  const std::string key = list_key(ref, options);
  for (;; co_await env_.clock->sleep_for(kListRetryDelay)) {
    const CachedResponsePtr cached = store_.find(key);
    const bool usable = cached && !cached->incomplete;
    Fallback fallback = usable ? Fallback::after_timeout : Fallback::none;
    // Once the cached list is in use, a slow link gets all the time it needs to replace it.
    if (usable && cached->served) fallback = Fallback::on_error;
    const Result<client::List> result = co_await call(list_all_pages(ref, options), fallback);
    if (result) {
      const bool is_new = store_.find(key) == nullptr;
      const CachedResponsePtr response = store_.find_or_add(key, Verb::list, ref);
      if (is_new) store_.changed(response);
      co_await record_list(response, &*result);
    }
    if (result || !usable || !is_outage(result.error())) co_return result;
    if (!offline_) continue;
    cached->used = cached->served = true;
    client::List out;
    out.resource_version = kOfflineVersion;
    for (const auto& [name, object] : cached->objects) out.items.push_back(offline_view(object));
    co_return out;
  }
}

Task<void> OfflineClient::record_list(CachedResponsePtr cached, const client::List* fresh) {
  cached->used = true;
  const std::int64_t revision = client::parse_revision(fresh->resource_version);
  if (revision >= cached->revision) {
    cached->revision = revision;
    cached->incomplete = false;
    auto former = std::exchange(cached->objects, {});
    for (const ObjectPtr& object : fresh->items) {
      cached->objects[object->key()] = object;
      const auto before = former.extract(object->key());
      store_.changed(cached, urgency_in(*cached, before ? before.mapped() : nullptr, object));
    }
    for (const auto& [name, gone] : former)
      store_.changed(cached, urgency_in(*cached, gone, nullptr));
  }
  co_await store_.wait_until_durable(cached);
}

Task<Result<std::unique_ptr<client::WatchStream>>> OfflineClient::watch(Ref ref,
                                                                        api::ListOptions options) {
  using Stream = std::unique_ptr<client::WatchStream>;
  const CachedResponsePtr cached = store_.find(list_key(ref, options));
  const bool was_offline = options.resource_version == kOfflineVersion;
  if (cached && was_offline) co_return Stream(std::make_unique<OfflineWatch>(*this, cached));
  if (was_offline) co_return Error{Code::expired, "the cached list is gone"};
  // Garbage collection may have removed the list during an outage. Without it, pods' deletions
  // would not be recorded and other objects would be missing after a reboot.
  if (!cached && !store_.may_refuse_list(ref))
    co_return Error{Code::expired, "the list is not cached"};
  SKIFF_CO_TRY(Stream stream,
               co_await call(server_.watch(std::move(ref), std::move(options)), Fallback::none));
  if (!cached) co_return stream;
  co_return Stream(std::make_unique<RecordingWatch>(*this, cached, std::move(stream)));
}

Task<Result<api::ObjectPtr>> OfflineClient::create(Ref ref, Value object,
                                                   client::WriteOptions options) {
  const auto is_for_stored_pod = [&] {
    const ObjectPtr pod = find_pod(TokenRequest(object).spec().bound_object_ref().uid());
    return !pod || is_stored(store_.pods(), *pod);
  };
  if (ref.subresource != "token" || !is_for_stored_pod()) {
    return call(server_.create(std::move(ref), std::move(object), std::move(options)),
                Fallback::none);
  }
  std::string key = "POST " + client::path_of(ref) + " " + api::to_json(object);
  return read_object(std::move(key), Verb::token, ref,
                     server_.create(ref, std::move(object), std::move(options)));
}

Task<Result<api::ObjectPtr>> OfflineClient::update(Ref ref, Value object,
                                                   client::WriteOptions options) {
  return call(server_.update(std::move(ref), std::move(object), std::move(options)),
              Fallback::none);
}

Task<Result<api::ObjectPtr>> OfflineClient::patch(Ref ref, api::PatchType type, Value patch,
                                                  client::WriteOptions options) {
  return call(server_.patch(std::move(ref), type, std::move(patch), std::move(options)),
              Fallback::none);
}

Task<Result<api::ObjectPtr>> OfflineClient::remove(Ref ref, api::DeleteOptions options) {
  return call(server_.remove(std::move(ref), std::move(options)), Fallback::none);
}

Task<std::vector<Result<api::ObjectPtr>>> OfflineClient::batch(std::vector<client::Write> writes) {
  if (!offline_) co_return co_await server_.batch(std::move(writes));
  for (const client::Write& write : writes) {
    if (write.ref.resource != "pods" || write.ref.subresource != "status") continue;
    const api::corev1::Pod pod(write.object);
    Value& status = statuses_[pod.uid()];
    if (status == pod.status().json()) continue;
    status = pod.status().json();
    changed_.notify_all();
  }
  co_return std::vector<Result<ObjectPtr>>(writes.size(), offline_error());
}

api::ObjectPtr OfflineClient::offline_view(const ObjectPtr& object) const {
  if (object->kind() == "TokenRequest") {
    // The kubelet asks again before this lifetime is over, and so gets a valid token soon after the
    // outage ends.
    Value request = object->root();
    api::edit<TokenRequest>(request).spec().set_expiration_seconds(30);
    return api::Object::make(request);
  }
  const api::discoveryv1::EndpointSlice cached(object->root());
  if (cached.kind() != "EndpointSlice" || cached.endpoints().empty()) return object;
  api::Document slice(cached);
  const bool v6 = cached.address_type() == api::discoveryv1::AddressType::kIPv6;
  const bool lists_pods = own_pods() && !own_pods()->incomplete;
  bool is_local = false;
  for (const auto endpoint : slice.edit().endpoints().items()) {
    const std::string uid = endpoint.view().target_ref().uid();
    const auto status = statuses_.find(uid);
    // Another pod may get the address of one that this node does not start.
    const bool is_absent = lists_pods && endpoint.view().node_name() == node_name_ &&
                           endpoint.view().target_ref().kind() == "Pod" && !find_pod(uid);
    if (status == statuses_.end() && !is_absent) continue;
    const Value none;
    apply_pod_status(endpoint, api::corev1::PodStatus(is_absent ? none : status->second), v6);
    is_local = true;
  }
  if (!is_local) return object;
  slice.edit().metadata().set_resource_version(kOfflineVersion);
  return api::Object::make(std::move(slice).release());
}

api::ObjectPtr OfflineClient::find_pod(const std::string& uid) const {
  const CachedResponsePtr pods = own_pods();
  if (!pods) return nullptr;
  for (const auto& [name, pod] : pods->objects) {
    if (pod->uid() == uid) return pod;
  }
  return nullptr;
}

// Runs only while the server confirms what is still needed, so nothing is lost during an outage.
Task<void> OfflineClient::collect_garbage() {
  const Ref node = client::resources::kNodes.at("", node_name_);
  for (bool was_online = false;;) {
    co_await env_.clock->sleep_for(kCollectionPeriod);
    const Result<ObjectPtr> reached = co_await server_.get(node);
    if (!std::exchange(was_online, reached.has_value()) || !reached || offline_) continue;
    const auto responses = store_.all();  // a copy: it changes meanwhile
    for (const auto& [key, response] : responses) {
      bool unused = false;
      if (response->verb == Verb::list) {
        unused = response->watches == 0 && !std::exchange(response->used, false);
      } else if (response->verb == Verb::token) {
        const api::Ptr<TokenRequest> request(response->objects.begin()->second);
        unused = !find_pod(request->spec().bound_object_ref().uid());
      } else {
        // Only for its effect: it removes an object that is deleted or no longer readable.
        (void)co_await get(response->ref);
      }
      if (unused) co_await store_.remove(response);
    }
  }
}

}  // namespace skiff::agent

#include "pod/static_pods.hpp"

#include <filesystem>
#include <fstream>
#include <sstream>

#include "skiff/api/codec.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/linux/directory_watcher.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using client::resources::kNodes;
using client::resources::kPods;

constexpr const char* kHash = "kubernetes.io/config.hash";
constexpr const char* kMirror = "kubernetes.io/config.mirror";
constexpr const char* kSource = "kubernetes.io/config.source";
constexpr Duration kSettleDelay = 100ms;  // editors write in several steps
constexpr Duration kStaticPodRetryDelay = 10s;
constexpr std::size_t kMaxManifest = 1 << 20;

bool is_manifest(const fs::path& path) {
  const std::string end = path.extension();
  return !path.filename().string().starts_with('.') &&
         (end == ".yaml" || end == ".yml" || end == ".json");
}

// The API server's handling of a status patch, for the parts that the kubelet reads back.
void merge_status(Value& pod, const Value& status) {
  Value& merged = pod.member("status");
  for (const auto& [name, value] : status.members()) merged.set(name, value);
  std::erase_if(merged.member("conditions").mutable_items(),
                [](const Value& condition) { return condition.has("$patch"); });
}

bool mirrors(const api::Object& mirror, const api::Object& pod) {
  return is_mirror_pod(mirror) && mirror.annotations()[kHash].as_string() == pod.uid();
}

}  // namespace

Result<Value> static_pod(std::string_view text, const std::string& node) {
  SKIFF_TRY(Value pod, api::parse_yaml(text));
  if (pod["kind"].as_string() != "Pod" || pod["metadata"]["name"].as_string().empty()) {
    return Error{Code::invalid, "the manifest must be a Pod with a name"};
  }
  const api::Resource& resource = *api::find_resource("", "v1", "pods");
  SKIFF_CHECK(api::decode(*resource.type, pod, nullptr));
  const std::string hash =
      pki::sha256_hex(node + "\n" + std::string(text)).substr(0, kStaticUidLength);
  Value& metadata = pod.member("metadata");
  metadata.set("name", metadata["name"].as_string() + "-" + node);
  if (metadata["namespace"].as_string().empty()) metadata.set("namespace", "default");
  for (const char* field : {"resourceVersion", "deletionTimestamp", "deletionGracePeriodSeconds"}) {
    metadata.erase(field);
  }
  metadata.set("uid", hash);
  metadata.set("generation", 1);
  Value& annotations = metadata.member("annotations");
  annotations.set(kHash, hash);
  annotations.set(kSource, "file");
  Value& spec = pod.member("spec");
  spec.set("nodeName", node);
  // Static pods tolerate all NoExecute taints.
  spec.member("tolerations")
      .push_back(Value::object({{"operator", "Exists"}, {"effect", "NoExecute"}}));
  pod.erase("status");
  api::apply_defaults(resource, pod);
  api::FieldErrors errors;
  api::validate(resource, pod, nullptr, "", errors);
  if (!errors.causes().empty()) {
    return invalid(errors.causes().front().field + ": " + errors.causes().front().message);
  }
  return pod;
}

bool is_mirror_pod(const api::Object& pod) {
  return pod.annotations().has(kMirror) && pod.annotations()[kSource].as_string() == "file";
}

void StaticPods::Trigger::fire() {
  fired = true;
  signal.notify_all();
}

Task<void> StaticPods::Trigger::wait() {
  while (!fired) co_await signal.wait();
  fired = false;
}

StaticPods::StaticPods(Env env, client::Client& client, client::Informer& pods,
                       StatusWriter& statuses, const Options& options)
    : env_(env),
      client_(client),
      pods_(pods),
      statuses_(statuses),
      options_(options),
      pods_changed_(env.executor),
      mirrors_changed_(env.executor) {
  statuses_.on_static_pod([this](const api::Object& pod, Value status) {
    const auto it = entries_.find(pod.key());
    if (it == entries_.end() || it->second.status == status) return;
    it->second.status = std::move(status);
    pods_changed_.fire();
  });
}

StaticPods::Manifests StaticPods::read(const std::string& directory, const std::string& node) {
  Manifests out;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    if (!is_manifest(entry.path()) || entry.file_size(ec) > kMaxManifest) continue;
    std::ifstream in(entry.path());
    std::stringstream text;
    text << in.rdbuf();
    Result<Value> pod = static_pod(text.str(), node);
    if (!pod) {
      log::warn("kubelet", "invalid static pod manifest",
                {{"file", entry.path().string()}, {"error", pod.error()}});
      continue;
    }
    const Value& m = (*pod)["metadata"];
    const api::NamespacedName key{m["namespace"].as_string(), m["name"].as_string()};
    out[key] = std::move(*pod);
  }
  return out;
}

Task<void> StaticPods::read_manifests() {
  if (options_.static_pods.empty()) co_return;
  auto read_files = [directory = options_.static_pods, node = options_.node_name] {
    return read(directory, node);
  };
  manifests_ = co_await env_.blocking->run(std::move(read_files));
}

Task<void> StaticPods::load() {
  co_await read_manifests();
  for (const auto& [key, manifest] : manifests_) {
    Value pod = manifest;
    // Keep the start time across restarts, if the API server is there to tell it.
    const ObjectPtr mirror = pods_.get(key);
    if (mirror && mirror->annotations()[kHash] == pod["metadata"]["uid"] &&
        (*mirror)["status"].has("startTime")) {
      pod.member("status").set("startTime", (*mirror)["status"]["startTime"]);
    }
    entries_[key].pod = api::Object::make(std::move(pod));
  }
}

void StaticPods::start(TaskGroup& group, client::Informer::Handler handler) {
  handler_ = std::move(handler);
  for (const auto& [key, entry] : entries_) handler_(nullptr, entry.pod);
  pods_.add_handler([this](const ObjectPtr& old, const ObjectPtr& now) { on_mirror(old, now); });
  if (!options_.static_pods.empty()) group.spawn("static pod manifests", watch_manifests());
  group.spawn("static pods", run_pods());
  group.spawn("mirror pods", run_mirrors());
}

void StaticPods::finished(const std::string& uid) {
  const auto matches = [&](const auto& entry) { return entry.second.pod->uid() == uid; };
  if (std::erase_if(entries_, matches) > 0) pods_changed_.fire();
}

std::vector<ObjectPtr> StaticPods::all() const {
  std::vector<ObjectPtr> out;
  for (const auto& [key, entry] : entries_) out.push_back(entry.pod);
  return out;
}

ObjectPtr StaticPods::find(const api::NamespacedName& key) const {
  const auto it = entries_.find(key);
  return it == entries_.end() ? nullptr : it->second.pod;
}

Task<void> StaticPods::watch_manifests() {
  std::error_code ec;
  fs::create_directories(options_.static_pods, ec);
  sys::DirectoryWatcher notices(env_);
  const bool watched = notices.watch({options_.static_pods});
  // Poll if no inotify watch is available.
  const std::optional<Duration> limit =
      watched ? std::nullopt : std::optional<Duration>(kStaticPodRetryDelay);
  for (;;) {
    co_await read_manifests();
    pods_changed_.fire();
    co_await notices.changed(limit);
    co_await env_.clock->sleep_for(kSettleDelay);
  }
}

Task<void> StaticPods::run_pods() {
  for (;;) {
    co_await pods_changed_.wait();
    sync_pods();
    mirrors_changed_.fire();
  }
}

void StaticPods::replace(Entry& entry, Value pod) {
  const ObjectPtr old = std::exchange(entry.pod, api::Object::make(std::move(pod)));
  handler_(old, entry.pod);
}

void StaticPods::sync_pods() {
  for (auto& [key, entry] : entries_) {
    const auto manifest = manifests_.find(key);
    const bool wanted = manifest != manifests_.end() && !entry.restart &&
                        manifest->second["metadata"]["uid"].as_string() == entry.pod->uid();
    Value pod = entry.pod->root();
    if (!entry.status.is_null()) merge_status(pod, entry.status);
    if (!wanted && !entry.pod->deleting()) {
      pod.member("metadata").set("deletionTimestamp", format_time(env_.clock->wall()));
    }
    if (pod != entry.pod->root()) replace(entry, std::move(pod));
  }
  for (const auto& [key, manifest] : manifests_) {
    if (!entries_.contains(key)) replace(entries_[key], manifest);
  }
}

void StaticPods::on_mirror(const ObjectPtr& old, const ObjectPtr& now) {
  if (!is_mirror_pod(now ? *now : *old)) return;
  mirrors_changed_.fire();
  const auto it = now ? entries_.end() : entries_.find(old->key());
  if (it == entries_.end() || !mirrors(*old, *it->second.pod)) return;
  it->second.restart = api::is_pod_terminal(it->second.pod->root());
  pods_changed_.fire();
}

Task<Result<void>> StaticPods::delete_stale_mirrors() {
  std::vector<ObjectPtr> stale;
  for (const auto& [key, mirror] : pods_.all()) {
    if (!is_mirror_pod(*mirror)) continue;
    const ObjectPtr pod = find(key);
    if (!pod || !mirrors(*mirror, *pod) || mirror->deleting()) stale.push_back(mirror);
  }
  for (const ObjectPtr& mirror : stale) {
    auto deleting = statuses_.finish(mirror, std::nullopt);
    SKIFF_CO_CHECK(co_await std::move(deleting));
    statuses_.forget(mirror->uid());
  }
  co_return Result<void>();
}

Task<Result<void>> StaticPods::sync_mirror(api::NamespacedName key) {
  const auto it = entries_.find(key);
  if (it == entries_.end()) co_return Result<void>();
  const ObjectPtr pod = it->second.pod;
  if (const ObjectPtr mirror = pods_.get(key)) {
    const bool current = mirrors(*mirror, *pod) && !mirror->deleting();
    if (current && !it->second.status.is_null()) statuses_.set(mirror, it->second.status);
    co_return Result<void>();
  }
  if (pod->deleting() || it->second.restart) co_return Result<void>();
  const client::Ref own = kNodes.at("", options_.node_name);
  SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(own));
  Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Node"}, {"controller", true}});
  owner.set("name", options_.node_name);
  owner.set("uid", node->uid());
  Value mirror = pod->root();
  mirror.erase("status");
  Value& metadata = mirror.member("metadata");
  metadata.erase("uid");
  metadata.member("annotations").set(kMirror, pod->uid());
  metadata.set("ownerReferences", Value::array({std::move(owner)}));
  const client::Ref ref = kPods.in(key.ns);
  const auto created = co_await client_.create(ref, std::move(mirror));
  if (created || created.error().code == Code::already_exists) co_return Result<void>();
  co_return annotate(created.error(), key.to_string());
}

Task<void> StaticPods::run_mirrors() {
  co_await pods_.wait_synced();
  for (std::string last_failure;;) {
    Result<void> outcome = co_await delete_stale_mirrors();
    const std::vector<ObjectPtr> pods = all();
    for (const ObjectPtr& pod : pods) {
      auto syncing = sync_mirror(pod->key());
      const Result<void> synced = co_await std::move(syncing);
      if (!synced) outcome = synced;
    }
    if (outcome) {
      last_failure.clear();
      co_await mirrors_changed_.wait();
      continue;
    }
    if (last_failure != outcome.error().message) {
      last_failure = outcome.error().message;
      log::warn("kubelet", "failed to update a mirror pod; retrying", {{"error", outcome.error()}});
    }
    co_await race(mirrors_changed_.wait(), env_.clock->sleep_for(kStaticPodRetryDelay));
  }
}

}  // namespace skiff::kubelet

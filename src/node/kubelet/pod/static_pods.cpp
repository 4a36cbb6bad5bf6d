#include "pod/static_pods.hpp"

#include <filesystem>

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/pod_references.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/directory_watcher.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using client::resources::kNodes;
using client::resources::kPods;

constexpr const char* kHash = "kubernetes.io/config.hash";
constexpr const char* kMirror = "kubernetes.io/config.mirror";
constexpr const char* kSource = "kubernetes.io/config.source";
constexpr Duration kDebounceDelay = 100ms;  // editors write in several steps
constexpr Duration kStaticPodRetryDelay = 10s;
constexpr Duration kManifestCheckPeriod = 20s;
constexpr std::size_t kMaxManifest = 1 << 20;

// By file name. `path` is a manifest, or a directory of them.
auto read_manifest_files(const fs::path& path, const std::string& node) {
  std::map<std::string, Result<api::Document<corev1::Pod>>> out;
  std::error_code ec;
  const auto read = [&](const fs::path& file) {
    if (!fs::is_regular_file(file, ec)) return;
    const Result<std::string> text = files::read(file.string(), kMaxManifest);
    out.emplace(file.string(), text ? static_pod(*text, node) : text.error());
  };
  read(path);
  for (const auto& entry : fs::directory_iterator(path, ec)) {
    if (!entry.path().filename().string().starts_with('.')) read(entry.path());
  }
  return out;
}

// The API server's handling of a status patch, for the parts that the kubelet reads back.
void merge_status(api::Editor<corev1::PodStatus> status, const StatusPatch& patch) {
  for (const auto& [name, value] : patch.json().members()) status.json().set(name, value);
  status.conditions().erase_if([](corev1::PodCondition c) { return c.json().has("$patch"); });
}

bool is_mirror_of(corev1::Pod mirror, corev1::Pod pod) {
  return is_mirror_pod(mirror) && mirror.annotations()[kHash] == pod.uid();
}

PodPtr make_pod(api::Document<corev1::Pod> pod) {
  return PodPtr(api::Object::make(std::move(pod).release()));
}

}  // namespace

Result<api::Document<corev1::Pod>> static_pod(std::string_view text, const std::string& node) {
  SKIFF_TRY(Value value, api::parse_yaml(text));
  const corev1::Pod manifest(value);
  if (manifest.kind() != "Pod" || manifest.name().empty()) {
    return invalid("the manifest must be a Pod with a name");
  }
  const api::Resource& resource = *api::find_resource("", "v1", "pods");
  SKIFF_CHECK(api::decode(*resource.type, value, nullptr));
  const std::string hash =
      pki::sha256_hex(node + "\n" + api::to_json(value)).substr(0, kStaticUidLength);
  const auto pod = api::edit<corev1::Pod>(value);
  const auto metadata = pod.metadata();
  metadata.set_name(manifest.name() + "-" + node);
  if (manifest.ns().empty()) metadata.set_namespace("default");
  metadata.clear_resource_version();
  metadata.clear_deletion_timestamp();
  metadata.clear_deletion_grace_period_seconds();
  metadata.set_uid(hash).set_generation(1);
  metadata.annotations().set(kHash, hash);
  metadata.annotations().set(kSource, "file");
  pod.spec().set_node_name(node);
  // Static pods tolerate all NoExecute taints.
  pod.spec()
      .tolerations()
      .add()
      .set_operator(corev1::TolerationOperator::kExists)
      .set_effect(corev1::TaintEffect::kNoExecute);
  pod.clear_status();
  api::apply_defaults(resource, value);
  api::FieldErrors errors;
  api::validate(resource, value, nullptr, "", errors);
  if (!errors.causes().empty()) {
    return invalid(errors.causes().front().field + ": " + errors.causes().front().message);
  }
  // The API server would refuse its mirror, so that it would run unseen.
  if (api::references_api_objects(manifest))
    return invalid("static pods may not reference Secrets, ConfigMaps or other API objects");
  return api::Document<corev1::Pod>(std::move(value));
}

bool is_mirror_pod(corev1::Pod pod) { return pod.annotations().contains(kMirror); }

StaticPods::StaticPods(Env env, client::Client& client, client::TypedInformer<corev1::Pod>& pods,
                       StatusWriter& statuses, const Options& options)
    : env_(env), client_(client), pods_(pods), statuses_(statuses), options_(options) {
  statuses_.on_static_pod([this](corev1::Pod pod, StatusPatch status) {
    const auto it = entries_.find(pod.key());
    if (it == entries_.end() || it->second.status == status) return;
    it->second.status = std::move(status);
    pods_changed_.request();
  });
}

Task<void> StaticPods::read_manifests() {
  if (options_.static_pods.empty()) co_return;
  auto read = co_await env_.blocking->run([path = options_.static_pods, node = options_.node_name] {
    return read_manifest_files(path, node);
  });
  const TimePoint now = env_.clock->now();
  const Manifests previous = std::exchange(manifests_, {});
  const auto previous_files = std::exchange(files_, {});
  for (auto& [path, pod] : read) {
    if (pod) {
      files_[path].pod = (*pod)->key();
      if (!manifests_.insert_or_assign(files_[path].pod, std::move(*pod)).second)
        log::warn("kubelet", "a static pod manifest overrides an earlier one", {{"file", path}});
      continue;
    }
    log::warn("kubelet", "invalid static pod manifest", {{"file", path}, {"error", pod.error()}});
    if (!previous_files.contains(path)) continue;
    // The file may be half written, so its pod stays for one period.
    ManifestFile file = previous_files.at(path);
    file.invalid_since = std::min(file.invalid_since, now);
    if (now - file.invalid_since >= kManifestCheckPeriod) continue;
    manifests_.emplace(file.pod, previous.at(file.pod));
    files_[path] = std::move(file);
  }
  for (const std::string& text : options_.builtin_pods) {
    Result<api::Document<corev1::Pod>> pod = static_pod(text, options_.node_name);
    if (pod) {
      const api::NamespacedName key = (*pod)->key();
      manifests_.insert_or_assign(key, std::move(*pod));
    } else {
      log::error("kubelet", "failed to define a built-in pod", {{"error", pod.error()}});
    }
  }
}

Task<void> StaticPods::load() {
  co_await read_manifests();
  for (const auto& [key, manifest] : manifests_) {
    api::Document<corev1::Pod> pod = manifest;
    // Keep the times of the start and of the conditions across restarts, if the API is reachable.
    const PodPtr mirror = pods_.get(key);
    if (mirror->annotations()[kHash] == pod->uid() && mirror->status().has_start_time()) {
      pod.edit().status().set_start_time(mirror->status().start_time());
      for (const auto condition : mirror->status().conditions())
        pod.edit().status().conditions().add(condition);
    }
    entries_[key].pod = make_pod(std::move(pod));
  }
}

void StaticPods::start(TaskGroup& group, Handler handler) {
  handler_ = std::move(handler);
  for (const auto& [key, entry] : entries_) handler_(nullptr, entry.pod);
  pods_.add_handler([this](const PodPtr& old, const PodPtr& now) {
    if (is_mirror_pod(now ? *now : *old)) mirrors_changed_.request();
  });
  if (!options_.static_pods.empty()) group.spawn("static pod manifests", watch_manifests());
  group.spawn("static pods", run_pods());
  group.spawn("mirror pods", run_mirrors());
}

void StaticPods::finished(const std::string& uid) {
  const auto matches = [&](const auto& entry) { return entry.second.pod->uid() == uid; };
  if (std::erase_if(entries_, matches) > 0) pods_changed_.request();
}

std::vector<PodPtr> StaticPods::all() const {
  std::vector<PodPtr> out;
  for (const auto& [key, entry] : entries_) out.push_back(entry.pod);
  return out;
}

PodPtr StaticPods::find(const api::NamespacedName& key) const {
  const auto it = entries_.find(key);
  return it == entries_.end() ? nullptr : it->second.pod;
}

Task<void> StaticPods::watch_manifests() {
  std::error_code ec;
  fs::create_directories(options_.static_pods, ec);
  sys::DirectoryWatcher watcher(env_);
  for (;;) {
    const bool watched = watcher.watch({options_.static_pods});
    co_await read_manifests();
    pods_changed_.request();
    // inotify does not report changes to the target of a link.
    const bool polls = !watched || !files_.empty();
    co_await watcher.changed(polls ? std::optional(kManifestCheckPeriod) : std::nullopt);
    co_await env_.clock->sleep_for(kDebounceDelay);
  }
}

Task<void> StaticPods::run_pods() {
  for (;;) {
    co_await pods_changed_.wait(TimePoint::max());
    sync_pods();
    mirrors_changed_.request();
  }
}

void StaticPods::replace(Entry& entry, api::Document<corev1::Pod> pod) {
  const PodPtr old = std::exchange(entry.pod, make_pod(std::move(pod)));
  handler_(old, entry.pod);
}

void StaticPods::sync_pods() {
  for (auto& [key, entry] : entries_) {
    const auto manifest = manifests_.find(key);
    const bool desired =
        manifest != manifests_.end() && manifest->second->uid() == entry.pod->uid();
    api::Document<corev1::Pod> pod(*entry.pod);
    if (entry.status) merge_status(pod.edit().status(), *entry.status);
    if (!desired && !entry.pod->deleting()) {
      pod.edit().metadata().set_deletion_timestamp(format_time(env_.clock->wall()));
    }
    if (*pod != *entry.pod) replace(entry, std::move(pod));
  }
  for (const auto& [key, manifest] : manifests_) {
    if (!entries_.contains(key)) replace(entries_[key], manifest);
  }
}

bool StaticPods::is_test_mirror(corev1::Pod pod) const {
  return options_.is_test_pod && options_.is_test_pod(pod.annotations()[kHash]);
}

Task<Result<void>> StaticPods::delete_stale_mirrors() {
  std::vector<PodPtr> stale;
  for (const PodPtr& mirror : pods_.all()) {
    if (!is_mirror_pod(*mirror) || is_test_mirror(*mirror)) continue;
    const PodPtr pod = find(mirror->key());
    if (!pod || !is_mirror_of(*mirror, *pod) || mirror->deleting()) stale.push_back(mirror);
  }
  for (const PodPtr& mirror : stale) {
    SKIFF_CO_CHECK(co_await statuses_.finish(mirror, std::nullopt));
    statuses_.forget(mirror->uid());
  }
  co_return Result<void>();
}

Task<Result<void>> StaticPods::sync_mirror(api::NamespacedName key) {
  const auto it = entries_.find(key);
  if (it == entries_.end()) co_return Result<void>();
  const PodPtr pod = it->second.pod;
  if (const PodPtr mirror = pods_.get(key)) {
    const bool current = is_mirror_of(*mirror, *pod) && !mirror->deleting();
    if (current && it->second.status) statuses_.set(mirror, *it->second.status);
    co_return Result<void>();
  }
  if (pod->deleting()) co_return Result<void>();
  SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(kNodes.at("", options_.node_name)));
  api::Document<corev1::Pod> mirror(*pod);
  mirror.edit().clear_status();
  const auto metadata = mirror.edit().metadata();
  metadata.clear_uid();
  metadata.annotations().set(kMirror, pod->uid());
  metadata.owner_references().reset();
  metadata.owner_references()
      .add()
      .set_api_version("v1")
      .set_kind("Node")
      .set_controller(true)
      .set_name(options_.node_name)
      .set_uid(node->uid());
  const auto created = co_await client_.create(kPods.in(key.ns), std::move(mirror).release());
  if (created || created.error().code == Code::already_exists) co_return Result<void>();
  co_return annotate(created.error(), key.to_string());
}

Task<void> StaticPods::run_mirrors() {
  co_await pods_.wait_synced();
  for (std::string last_failure;;) {
    // If a test pod fails to delete its mirror, that becomes stale without an event.
    bool polls = false;
    for (const PodPtr& pod : pods_.all()) polls = polls || is_test_mirror(*pod);
    Result<void> outcome = co_await delete_stale_mirrors();
    const std::vector<PodPtr> pods = all();
    for (const PodPtr& pod : pods) {
      const Result<void> synced = co_await sync_mirror(pod->key());
      if (!synced) outcome = synced;
    }
    const std::string failure = outcome ? "" : outcome.error().message;
    if (std::exchange(last_failure, failure) != failure && !outcome)
      log::warn("kubelet", "failed to update a mirror pod; retrying", {{"error", failure}});
    co_await mirrors_changed_.wait(outcome && !polls ? TimePoint::max()
                                                     : env_.clock->now() + kStaticPodRetryDelay);
  }
}

}  // namespace skiff::kubelet

#include "skiff/program/agent/offline_cache.hpp"

#include <unistd.h>

#include "offline_client.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/strand.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/joining/readiness.hpp"

namespace skiff::agent {
namespace {

std::string cache_directory(const std::string& data_dir) {
  return data_dir + "/" + OfflineStore::kName;
}

// A replacement would need the same volume, and so cannot run on another node.
bool has_node_local_volume(const OfflineClient& cache, api::corev1::Pod pod) {
  namespace resources = client::resources;
  for (const auto volume : pod.spec().volumes()) {
    const auto& name = volume.persistent_volume_claim().claim_name();
    if (name.empty()) continue;
    const api::Ptr<api::corev1::PersistentVolumeClaim> claim(
        cache.cached_object(resources::kPersistentVolumeClaims.at(pod.ns(), name)));
    const api::Ptr<api::corev1::PersistentVolume> bound(
        cache.cached_object(resources::kPersistentVolumes.at("", claim->spec().volume_name())));
    if (!wellknown::volume_path(bound->spec()).empty() && bound->spec().node_affinity().is_set())
      return true;
  }
  return false;
}

}  // namespace

OfflineCache::OfflineCache(Env env, client::Client& api, daemon::RootKeyring keys, Options options)
    : env_(env),
      options_(std::move(options)),
      store_(std::make_unique<OfflineStore>(env, cache_directory(options_.data_dir),
                                            std::move(keys), options_.pods)),
      client_(std::make_unique<OfflineClient>(env, api, *store_, options_.node_name)) {
  const std::string& dir = options_.data_dir;
  store_->on_damage([dir](const std::string& path, const std::string& what) {
    daemon::report_repair(dir, OfflineStore::kName,
                          what + daemon::keep_damaged_file(dir, path, OfflineStore::kName));
  });
  // A server's database has the same objects and root keys, and its start reports a missing key.
  if (options_.pods != CachedPods::long_running) {
    store_->on_unknown_key([dir, is_reported = false](const std::string& path,
                                                      const std::string& what) mutable {
      const auto kept = daemon::keep_file(dir, OfflineStore::kName, path, daemon::Kept::replaced);
      if (kept && !std::exchange(is_reported, true))
        daemon::report_change(dir, OfflineStore::kName, what, *kept);
    });
  }
  store_->load();
}

OfflineCache::~OfflineCache() = default;

void OfflineCache::discard(const std::string& data_dir) {
  const std::string directory = cache_directory(data_dir);
  for (const std::string& name : files::list_or_empty(directory))
    ::unlink(fmt::format("{}/{}", directory, name).c_str());
}

client::Client& OfflineCache::client() { return *client_; }

void OfflineCache::start(TaskGroup& group, Duration patience) {
  client_->wait_for_server_until(env_.clock->now() + patience);
  supervise(env_, "offline-cache", group, [this](TaskGroup& tasks) { client_->start(tasks); });
}

Task<void> OfflineCache::flush() { return store_->flush(); }

bool OfflineCache::lists_pods() const {
  const CachedResponsePtr pods = client_->own_pods();
  return pods && !pods->incomplete;
}

bool OfflineCache::has_pods() const {
  return lists_pods() && !client_->own_pods()->objects.empty();
}

std::vector<std::string> OfflineCache::servers() const {
  for (const auto& [key, response] : store_->all()) {
    const auto slice = response->objects.find({"default", "kubernetes"});
    if (response->ref.resource != "endpointslices" || slice == response->objects.end()) continue;
    std::vector<std::string> urls = joining::endpoint_urls(*slice->second);
    const auto& unready = slice->second->annotations()[joining::kUnreadyServersAnnotation];
    for (const std::string_view url : split_nonempty(unready.as_string(), ","))
      urls.emplace_back(url);
    return urls;
  }
  return {};
}

void OfflineCache::require_pods(const std::set<std::string>& running) {
  const CachedResponsePtr pods = client_->own_pods();
  if (!pods) return;
  std::set<std::string> missing = running;
  for (const auto& [key, pod] : pods->objects) missing.erase(pod->uid());
  pods->incomplete = !missing.empty();
}

Task<void> OfflineCache::forget_exclusive(std::set<std::string> running) {
  if (const CachedResponsePtr pods = client_->own_pods()) {
    const auto may_run_elsewhere = [&](const auto& entry) {
      const api::corev1::Pod pod(entry.second->root());
      return api::controller_of(pod).kind() == "StatefulSet" && !running.contains(pod.uid()) &&
             !has_node_local_volume(*client_, pod);
    };
    if (std::erase_if(pods->objects, may_run_elsewhere) > 0) store_->changed(pods);
  }
  const auto responses = store_->all();  // a copy: it changes meanwhile
  for (const auto& [key, response] : responses) {
    if (response->ref.resource == "volumeattachments") co_await store_->remove(response);
  }
}

void OfflineCache::reencrypt() { store_->reencrypt(); }

daemon::ScrubbedFile OfflineCache::scrubbed_files() {
  const auto scrub = [this] { return store_->scrub(); };
  return {.name = OfflineStore::kName,
          .check = [this, scrub](daemon::CheckScope) { return run_on(env_.executor, scrub); },
          .is_slow = true};
}

NodeProblems::Problem OfflineCache::problem() const {
  if (!store_->failing()) return {};
  return {"failed to write the offline cache, so pods may not start without a server",
          "free disk space in " + options_.data_dir + ", and see the log"};
}

}  // namespace skiff::agent

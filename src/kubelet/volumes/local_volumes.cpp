#include "volumes/local_volumes.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/api/local_path.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/log.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet {
namespace {

using api::ObjectPtr;
using api::Value;
using client::resources::kPersistentVolumes;

constexpr const char* kFinalizer = api::local_path::kProvisioner;
constexpr Duration kDirectoryCheckPeriod = 30s;

client::ListOptions on_node(const std::string& node) {
  client::ListOptions options;
  options.label_selector = "skiff.io/node=" + node;
  return options;
}

bool has_finalizer(const api::Object& volume) {
  return std::ranges::count(volume.metadata()["finalizers"].items(), Value(kFinalizer)) != 0;
}

// A volume that is deleted while it is bound keeps its data until its claim is gone.
bool awaits_release(const api::Object& volume) {
  return volume.deleting() &&
         api::corev1::PersistentVolume(volume.root()).status().phase() != "Bound";
}

// Takes retained data before it expires, even if no pod uses the volume yet. Returns true if the
// volume has lost its directory. Blocks.
bool lacks_directory(const std::string& storage, const api::Object& volume) {
  (void)restore_volume(storage, volume);  // a pod that needs the volume reports the error
  // The path differs from the one in `storage` if the data directory was moved.
  const std::string& path = api::corev1::PersistentVolume(volume.root()).spec().local().path();
  return !is_unused_volume(volume) && ::access(path.c_str(), F_OK) != 0;
}

}  // namespace

LocalVolumes::LocalVolumes(Env env, client::Client& client, const Options& options)
    : env_(env),
      client_(client),
      informers_(env, client),
      volumes_(informers_.get(kPersistentVolumes, on_node(options.node_name))),
      options_(options),
      released_(env.executor) {}

void LocalVolumes::start(TaskGroup& group) {
  client::run_reconciler(env_, group, *this, informers_);
  informers_.start(group);
  group.spawn("released volumes", expire());
}

Task<void> LocalVolumes::expire() {
  const auto retention =
      std::chrono::duration_cast<std::chrono::seconds>(options_.deleted_volume_retention);
  co_await volumes_.wait_synced();
  // A restored snapshot can bring back volumes whose data is about to expire.
  std::vector<ObjectPtr> live;
  for (const auto& [key, volume] : volumes_.all()) {
    if (has_finalizer(*volume) && !awaits_release(*volume)) live.push_back(volume);
  }
  for (;;) {
    const std::uint64_t seen = releases_;
    auto purge = [dir = options_.storage_dir, before = env_.clock->wall() - retention,
                  restored = std::exchange(live, {})]() -> Result<std::vector<ReleasedVolume>> {
      for (const ObjectPtr& volume : restored) (void)restore_volume(dir, *volume);
      purge_released_volumes(dir, before);
      return list_released_volumes(dir);
    };
    auto purging = storage_.run("purge", IsolatedCalls::kNoLimit, std::move(purge));
    const Result<std::vector<ReleasedVolume>> left = co_await std::move(purging);
    if (left && left->empty()) {
      while (releases_ == seen) co_await released_.wait();
      continue;
    }
    // The minimum delay applies when the oldest volume cannot be removed.
    WallTime next = env_.clock->wall() + 10s;
    if (left) next = std::max<WallTime>(left->front().released_at + retention, next);
    co_await env_.clock->sleep_until_wall(next);
  }
}

void LocalVolumes::watch(client::WorkQueue& queue) {
  volumes_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
    if (current) queue.add(current->key());
  });
}

Task<Result<client::Outcome>> LocalVolumes::reconcile(api::NamespacedName key) {
  client::Outcome outcome;
  const ObjectPtr volume = volumes_.get(key);
  if (!volume || !has_finalizer(*volume)) co_return outcome;
  const std::string& directory = options_.storage_dir;
  const client::Ref at = kPersistentVolumes.at(key);
  Value next = volume->root();
  if (!awaits_release(*volume)) {
    using namespace api::local_path;
    auto check = [=]() -> Result<bool> { return lacks_directory(directory, *volume); };
    auto checking =
        storage_.run("check " + volume->uid(), IsolatedCalls::kNoLimit, std::move(check));
    SKIFF_CO_TRY(const bool missing, co_await std::move(checking));
    outcome.requeue_after = kDirectoryCheckPeriod;
    if (missing == (volume->annotations()[kDirectory].as_string() == kMissing)) co_return outcome;
    if (missing) {
      next.member("metadata").member("annotations").set(kDirectory, kMissing);
    } else {
      next.member("metadata").member("annotations").erase(kDirectory);
    }
    SKIFF_CO_TRY(const ObjectPtr marked, co_await client_.update(at, std::move(next)));
    outcome.wrote(volumes_, *marked);
    co_return outcome;
  }
  const auto spec = api::corev1::PersistentVolume(volume->root()).spec();
  const bool retain = options_.deleted_volume_retention > Duration::zero() &&
                      !volume->annotations().has(api::local_path::kEphemeral);
  // As upstream, the data of a volume with the policy Retain outlives its PersistentVolume.
  const bool reclaim = spec.persistent_volume_reclaim_policy().str() == "Delete";
  if (reclaim) {
    auto release = [=] { return release_volume(directory, *volume, retain); };
    auto releasing =
        storage_.run("release " + volume->uid(), IsolatedCalls::kNoLimit, std::move(release));
    SKIFF_CO_CHECK(co_await std::move(releasing));
  }
  ++releases_;
  released_.notify_all();
  auto& finalizers = next.member("metadata").member("finalizers").mutable_items();
  std::erase_if(finalizers, [](const Value& f) { return f.as_string() == kFinalizer; });
  const bool last = finalizers.empty();
  const auto written = co_await client_.update(at, std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  if (written && !last) outcome.wrote(volumes_, **written);
  if (written && last) outcome.removed(volumes_, *volume);
  log::info("kubelet", "released local volume",
            {{"volume", key.name}, {"retained", retain || !reclaim}});
  co_return outcome;
}

}  // namespace skiff::kubelet

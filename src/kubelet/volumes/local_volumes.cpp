#include "volumes/local_volumes.hpp"

#include <algorithm>

#include "skiff/api/local_path.hpp"
#include "skiff/base/log.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet {
namespace {

using api::ObjectPtr;
using api::Value;
using client::resources::kPersistentVolumes;

constexpr const char* kFinalizer = api::local_path::kProvisioner;

client::ListOptions on_node(const std::string& node) {
  client::ListOptions options;
  options.label_selector = "skiff.io/node=" + node;
  return options;
}

bool waits(const api::Object& volume) {
  return volume.deleting() &&
         std::ranges::any_of(volume.metadata()["finalizers"].items(),
                             [](const Value& f) { return f.as_string() == kFinalizer; });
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
  for (;;) {
    const std::uint64_t seen = releases_;
    auto purge = [dir = options_.storage_dir,
                  before =
                      env_.clock->wall() - retention]() -> Result<std::vector<ReleasedVolume>> {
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
  volumes_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
    if (!current) return;
    const bool restores = !previous && current->annotations().has(api::local_path::kRestoreFrom);
    if (restores || waits(*current)) queue.add(current->key());
  });
}

Task<Result<client::Outcome>> LocalVolumes::reconcile(api::NamespacedName key) {
  client::Outcome outcome;
  const ObjectPtr volume = volumes_.get(key);
  if (!volume) co_return outcome;
  const std::string& directory = options_.storage_dir;
  if (!volume->deleting()) {
    // Takes the data before it expires, even if no pod uses it yet. A pod reports a failure.
    auto restore = [=] { return restore_volume(directory, *volume); };
    auto restoring =
        storage_.run("restore " + volume->uid(), IsolatedCalls::kNoLimit, std::move(restore));
    std::ignore = co_await std::move(restoring);
  }
  if (!waits(*volume)) co_return outcome;
  const bool retain = options_.deleted_volume_retention > Duration::zero() &&
                      !volume->annotations().has(api::local_path::kEphemeral);
  auto release = [=] { return release_volume(directory, *volume, retain); };
  auto releasing =
      storage_.run("release " + volume->uid(), IsolatedCalls::kNoLimit, std::move(release));
  SKIFF_CO_CHECK(co_await std::move(releasing));
  ++releases_;
  released_.notify_all();
  Value next = volume->root();
  auto& finalizers = next.member("metadata").member("finalizers").mutable_items();
  std::erase_if(finalizers, [](const Value& f) { return f.as_string() == kFinalizer; });
  const bool last = finalizers.empty();
  const client::Ref at = kPersistentVolumes.at(key);
  const auto written = co_await client_.update(at, std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  if (written && !last) outcome.wrote(volumes_, **written);
  if (written && last) outcome.removed(volumes_, *volume);
  log::info("kubelet", "released local volume", {{"volume", key.name}, {"retained", retain}});
  co_return outcome;
}

}  // namespace skiff::kubelet

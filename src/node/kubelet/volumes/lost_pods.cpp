#include "volumes/lost_pods.hpp"

#include "common/pod.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

// The names of a pod's emptyDir volumes that are on disk and not empty. Blocks.
std::vector<std::string> volumes_with_data(const std::string& root, const std::string& uid) {
  if (is_static_uid(uid)) return {};
  const std::string directory = volume_directory(root, uid, VolumeType::empty_dir);
  std::vector<std::string> names = files::list_or_empty(directory);
  std::erase_if(names, [&](const std::string& name) {
    return files::list_or_empty(directory + name).empty() || is_mounted(directory + name);
  });
  return names;
}

// Returns the pods that had data. Containers that still run keep their mounts. Blocks.
Result<std::set<std::string>> move_lost_volumes(const std::string& root,
                                                const std::set<std::string>& uids) {
  std::set<std::string> moved;
  for (const std::string& uid : uids) {
    for (const std::string& name : volumes_with_data(root, uid)) {
      const std::string parent = fmt::format("{}/lost/{}", root, uid);
      SKIFF_CHECK(files::make_private_directory(parent));
      std::string kept = fmt::format("{}/{}", parent, name);
      while (!files::list_or_empty(kept).empty()) kept += '+';  // the pod was lost once before
      SKIFF_CHECK(
          files::rename_durably(volume_directory(root, uid, VolumeType::empty_dir) + name, kept));
      log::warn("kubelet", "keeping the volume of a pod that the restored state lacks",
                {{"path", kept}});
      moved.insert(uid);
    }
  }
  return moved;
}

}  // namespace

Task<void> LostPods::record(PodPtr pod) {
  const auto is_on_disk = [](corev1::Volume volume) {
    const VolumeType type = volume_type(volume);
    return type == VolumeType::claim ||
           (type == VolumeType::empty_dir && volume.empty_dir().medium().empty());
  };
  const std::string uid = pod->uid();
  if (options_.upstream_cluster || is_static_uid(uid) ||
      std::ranges::none_of(pod->spec().volumes(), is_on_disk))
    co_return;
  const SeenPod seen{pod->key().to_string(),
                     parse_integer<std::int64_t>(pod->metadata().resource_version()).value_or(0)};
  if (seen.revision == 0) co_return;
  const Result<void> written =
      co_await env_.blocking->run([&] { return record_seen_pod(options_.root_dir, uid, seen); });
  if (!written) log::warn("kubelet", "failed to record a pod", {{"error", written.error()}});
}

// A node may read only the last minutes of the history.
Task<Result<LostPods::Fate>> LostPods::find_fate(std::string uid, SeenPod seen,
                                                 std::int64_t cluster_revision) {
  if (cluster_revision < seen.revision) co_return Fate::lost;
  api::ListOptions then = api::select_by_node(options_.node_name);
  then.resource_version = fmt::to_string(seen.revision);
  then.resource_version_match = "Exact";
  const client::Resource<corev1::Pod> pods(client_);
  const auto listed = co_await pods.list("", then);
  if (!listed && listed.error().code == Code::expired) co_return Fate::unknown;
  if (!listed) co_return listed.error();
  const auto is_it = [&](const PodPtr& pod) { return pod->uid() == uid; };
  co_return std::ranges::any_of(listed->items, is_it) ? Fate::deleted : Fate::lost;
}

// The first pod with data that vanishes after a restore causes one pass over all that are missing.
// Otherwise a pod counts as deleted if it had a deletion timestamp, which even a forced deletion
// sets first, or if the cluster's history has it.
Task<Result<void>> LostPods::keep_data_if_lost(std::string uid, PodPtr last) {
  const std::string& root = options_.root_dir;
  const std::string record = root + "/last-restore";
  const auto has_data = [&] { return !volumes_with_data(root, uid).empty(); };
  if (options_.upstream_cluster || !co_await env_.blocking->run(has_data)) co_return Result<void>();
  const auto lock = co_await mutex_.lock();
  const api::NamespacedName key{"", options_.node_name};
  const client::Resource<corev1::Node> nodes(client_);
  const auto node = co_await nodes.get(key);
  // A Node that was lost too is about to register again, and is then told of the restore.
  if (!node) co_return is_node_deleted_() ? ignore_error(Code::not_found, node) : node.error();
  const std::string restore = (*node)->annotations()[wellknown::kStateRestored];
  const auto is_handled = [&] { return files::read_or_empty(record) == restore; };
  const bool announced = !restore.empty() && !co_await env_.blocking->run(is_handled);
  if (!announced && last && last->deleting()) co_return Result<void>();
  const auto seen = co_await env_.blocking->run([&] { return read_seen_pods(root); });
  if (!announced && !seen.contains(uid)) co_return Result<void>();
  SKIFF_CO_TRY(const std::vector<std::string> present,
               co_await env_.blocking->run([&] { return files::list(root + "/pods"); }));
  const client::Resource<corev1::Pod> pods(client_);
  SKIFF_CO_TRY(const auto listed, co_await pods.list("", api::select_by_node(options_.node_name)));
  if (listed.resource_version == "0") co_return unavailable("the pods are from the offline cache");
  std::set<std::string> lost(present.begin(), present.end());
  for (const auto& pod : listed.items) lost.erase(pod->uid());
  if (!announced) {
    const auto revision = parse_integer<std::int64_t>(listed.resource_version).value_or(0);
    SKIFF_CO_TRY(const Fate fate, co_await find_fate(uid, seen.at(uid), revision));
    if (fate == Fate::deleted) co_return Result<void>();
    if (fate == Fate::unknown) lost = {uid};
  }
  SKIFF_CO_TRY(const auto moved,
               co_await env_.blocking->run([&] { return move_lost_volumes(root, lost); }));
  for (const std::string& one : moved) {
    warn_(fmt::format(
        "The cluster lacks pod {}, and may have gone back in time; its emptyDir volumes are kept "
        "in {}/lost/{}",
        seen.contains(one) ? seen.at(one).name : one, root, one));
  }
  if (!announced) co_return Result<void>();
  // A full disk must not keep pods from being removed.
  co_return co_await env_.blocking->run(
      [&] { return ignore_error(Code::unavailable, files::write_private(record, restore)); });
}

}  // namespace skiff::kubelet

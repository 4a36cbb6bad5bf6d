#include "volumes/lost_pods.hpp"

#include "common/pod.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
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

// Containers that still run keep their mounts. Blocks.
Result<void> move_lost_volumes(const std::string& root, const std::set<std::string>& uids) {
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
    }
  }
  return {};
}

}  // namespace

// The first pod with data that vanishes after a restore causes one pass over all that are missing.
// Those that vanish later were deleted by force.
Task<Result<void>> LostPods::keep_data_if_lost(std::string uid) {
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
  if (restore.empty() || co_await env_.blocking->run(is_handled)) co_return Result<void>();
  SKIFF_CO_TRY(const std::vector<std::string> present,
               co_await env_.blocking->run([&] { return files::list(root + "/pods"); }));
  const client::Resource<corev1::Pod> pods(client_);
  SKIFF_CO_TRY(const auto listed, co_await pods.list("", api::select_by_node(options_.node_name)));
  std::set<std::string> lost(present.begin(), present.end());
  for (const auto& pod : listed.items) lost.erase(pod->uid());
  co_return co_await env_.blocking->run([&]() -> Result<void> {
    SKIFF_CHECK(move_lost_volumes(root, lost));
    // A full disk must not keep pods from being removed.
    return ignore_error(Code::unavailable, files::write_private(record, restore));
  });
}

}  // namespace skiff::kubelet

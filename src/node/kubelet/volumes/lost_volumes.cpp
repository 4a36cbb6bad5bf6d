#include "volumes/lost_volumes.hpp"

#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/lost_claims.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "volumes/local_volumes.hpp"
#include "volumes/storage_disks.hpp"
#include "volumes/volume_claims.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

using VolumeClaimRecords = std::vector<VolumeClaimRecord>;

constexpr std::size_t kMaxLostClaimsBytes = 128U << 10U;  // half of what annotations may have

void keep_those_before_restore(VolumeClaimRecords& records, corev1::Node node) {
  const auto restore = parse_integer<std::int64_t>(node.annotations()[wellknown::kStateRestored]);
  std::erase_if(records, [&](const auto& r) { return r.revision >= restore.value_or(0); });
}

// Returns the records whose PersistentVolume does not exist.
Task<Result<VolumeClaimRecords>> select_lost(client::Client* client, std::string node,
                                             VolumeClaimRecords records) {
  if (records.empty()) co_return records;
  const client::Resource<corev1::PersistentVolume> volumes(*client);
  const client::ListOptions own{.label_selector =
                                    fmt::format("{}={}", wellknown::local_path::kNode, node)};
  SKIFF_CO_TRY(const auto existing, co_await volumes.list("", own));
  if (existing.resource_version == "0") co_return unavailable("the volumes are from the cache");
  std::set<std::string> names;
  for (const auto& volume : existing.items) names.insert(volume->name());
  std::erase_if(records, [&](const auto& record) { return names.contains(record.volume); });
  co_return records;
}

bool is_restore_checked(corev1::Node node) {
  return node.annotations()[wellknown::kRestoreChecked] ==
         node.annotations()[wellknown::kStateRestored];
}

}  // namespace

Task<Result<void>> take_lost_data(client::Client* client, IsolatedCalls* calls,
                                  const Options* options, Ptr<corev1::PersistentVolume> volume) {
  const std::string storage = storage_dir_of(*options, *volume);
  auto find = [root = options->root_dir, storage, volume]() -> Result<VolumeClaimRecords> {
    SKIFF_CHECK(require_storage_disk(root, storage));
    return find_earlier_volumes(storage, *volume);
  };
  SKIFF_CO_TRY(VolumeClaimRecords earlier,
               co_await calls->run("find earlier " + volume->uid(), kVolumeCallTimeout, find));
  if (earlier.empty()) co_return Result<void>();
  const client::Resource<corev1::Node> nodes(*client);
  const api::NamespacedName node_key{"", options->node_name};
  SKIFF_CO_TRY(const auto node, co_await nodes.get(node_key));
  keep_those_before_restore(earlier, *node);
  SKIFF_CO_TRY(const VolumeClaimRecords lost,
               co_await select_lost(client, options->node_name, std::move(earlier)));
  if (lost.empty()) co_return Result<void>();
  auto adopt = [storage, name = lost.front().volume, volume] {
    return adopt_lost_volume(storage, name, *volume);
  };
  co_return co_await calls->run("adopt " + volume->name(), kVolumeCallTimeout, std::move(adopt));
}

void LostClaimReporter::observe(Ptr<corev1::Node> node) {
  if (is_restore_checked(*node) && node->annotations()[wellknown::kLostClaims].empty()) return;
  pending_ = std::move(node);
  observed_.notify_all();
}

Task<void> LostClaimReporter::run() {
  for (;;) {
    while (!pending_) co_await observed_.wait();
    const Result<void> reported = co_await report(std::exchange(pending_, nullptr));
    if (!reported)
      log::debug("kubelet", "failed to report lost claims", {{"error", reported.error()}});
  }
}

Task<Result<void>> LostClaimReporter::report(Ptr<corev1::Node> node) {
  auto list = [root = options_.root_dir,
               all = options_.storage_dirs()]() -> Result<VolumeClaimRecords> {
    VolumeClaimRecords out;
    for (const std::string& storage : all) {
      SKIFF_CHECK(require_storage_disk(root, storage));
      std::ranges::move(list_volume_claims(storage), std::back_inserter(out));
    }
    return out;
  };
  SKIFF_CO_TRY(VolumeClaimRecords records, co_await calls_.run("list", kVolumeCallTimeout, list));
  keep_those_before_restore(records, *node);
  const std::string before = node->annotations()[wellknown::kLostClaims];
  if (is_restore_checked(*node)) {
    // The list can only shrink, when a directory is adopted or removed.
    const auto named = split(before, ',');
    std::erase_if(records, [&](const auto& r) { return std::ranges::count(named, r.claim) == 0; });
  } else {
    SKIFF_CO_TRY(records, co_await select_lost(&client_, options_.node_name, std::move(records)));
  }
  std::string claims;
  for (const VolumeClaimRecord& record : records) {
    if (claims.size() < kMaxLostClaimsBytes) claims += (claims.empty() ? "" : ",") + record.claim;
  }
  if (is_restore_checked(*node) && claims == before) co_return Result<void>();
  const Value annotations = Value::object(
      {{wellknown::kRestoreChecked, Value(node->annotations()[wellknown::kStateRestored])},
       {wellknown::kLostClaims, claims.empty() ? Value() : Value(claims)}});  // null removes it
  Document<corev1::Node> patch;
  patch.edit().metadata().set_annotations(api::MapView<std::string>(annotations));
  const client::Resource<corev1::Node> nodes(client_);
  SKIFF_CO_CHECK(co_await nodes.patch(node->key(), api::PatchType::merge, std::move(patch)));
  co_return Result<void>();
}

}  // namespace skiff::kubelet

#include "volumes/lost_volumes.hpp"

#include "skiff/api/client/resource.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/lib/base/text.hpp"
#include "volumes/local_volumes.hpp"
#include "volumes/volume_claims.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {

Task<Result<void>> take_lost_data(client::Client* client, IsolatedCalls* calls,
                                  const Options* options, Ptr<corev1::PersistentVolume> volume) {
  const std::string storage = storage_dir_of(*options, *volume);
  auto find = [storage, volume]() -> Result<std::vector<VolumeClaimRecord>> {
    return find_earlier_volumes(storage, *volume);
  };
  SKIFF_CO_TRY(const std::vector<VolumeClaimRecord> earlier,
               co_await calls->run("find earlier " + volume->uid(), kVolumeCallTimeout, find));
  if (earlier.empty()) co_return Result<void>();
  const client::Resource<corev1::Node> nodes(*client);
  const api::NamespacedName node_key{"", options->node_name};
  SKIFF_CO_TRY(const auto node, co_await nodes.get(node_key));
  const auto restore = parse_integer<std::int64_t>(node->annotations()[wellknown::kStateRestored]);
  const client::Resource<corev1::PersistentVolume> volumes(*client);
  const client::ListOptions own{
      .label_selector = fmt::format("{}={}", wellknown::local_path::kNode, options->node_name)};
  SKIFF_CO_TRY(const auto existing, co_await volumes.list("", own));
  if (existing.resource_version == "0") co_return unavailable("the volumes are from the cache");
  const auto is_lost = [&](const VolumeClaimRecord& record) {
    const auto is_it = [&](const auto& other) { return other->name() == record.volume; };
    return record.revision < restore.value_or(0) && std::ranges::none_of(existing.items, is_it);
  };
  const auto lost = std::ranges::find_if(earlier, is_lost);
  if (lost == earlier.end()) co_return Result<void>();
  auto adopt = [storage, name = lost->volume, volume] {
    return adopt_lost_volume(storage, name, *volume);
  };
  co_return co_await calls->run("adopt " + volume->name(), kVolumeCallTimeout, std::move(adopt));
}

}  // namespace skiff::kubelet

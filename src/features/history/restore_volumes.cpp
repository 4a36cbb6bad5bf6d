#include "restore_volumes.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::history {
namespace {

using api::Value;
using api::corev1::PersistentVolume;
using api::corev1::PersistentVolumeClaim;

constexpr const char* kStorageProvisioner = "volume.kubernetes.io/storage-provisioner";

bool recreates_claim(const RestoreStep& step) {
  return step.type == RestoreStep::Type::create && step.resource->is("", "persistentvolumeclaims");
}

bool is_being_reclaimed(const api::Object& volume) {
  const auto spec = PersistentVolume(volume.root()).spec();
  return volume.deleting() || (spec.persistent_volume_reclaim_policy() ==
                                   api::corev1::PersistentVolumeReclaimPolicy::kDelete &&
                               !spec.claim_ref().uid().empty());
}

// Returns the volume, or null if it is deleted. Waits briefly for a deletion in progress.
Task<Result<client::ObjectPtr>> wait_for_reclaim(Session* s, std::string name) {
  const client::Ref ref = client::resources::kPersistentVolumes.at("", name);
  for (int attempt = 0;; ++attempt) {
    Result<client::ObjectPtr> volume = co_await s->client.get(ref);
    if (!volume && volume.error().code == Code::not_found) co_return client::ObjectPtr();
    if (!volume || !is_being_reclaimed(**volume) || attempt == 50) co_return volume;
    co_await s->env.clock->sleep_for(200ms);
  }
}

Task<Result<std::string>> use_retained_data(Session* s, RestoreStep* step) {
  const PersistentVolumeClaim claim(step->before);
  const auto& volume = claim.spec().volume_name();
  const auto& node = claim.metadata().annotations()[api::kSelectedNode];
  const auto& provisioner = claim.metadata().annotations()[kStorageProvisioner];
  if (provisioner != wellknown::local_path::kProvisioner &&
      provisioner != wellknown::local_path::kRancherProvisioner) {
    co_return "volume " + volume + " was deleted";
  }
  const Result<Value> retained =
      co_await s->get("/api/v1/nodes/" + http::percent_encode(node) + "/proxy/released-volumes");
  if (!retained) {
    co_return "failed to ask node " + node + " for the data of volume " + volume + ": " +
        retained.error().message;
  }
  if (std::ranges::count(retained->items(), Value(step->ns + "_" + volume)) == 0) {
    co_return "node " + node + " no longer has the data of volume " + volume;
  }
  const auto annotations =
      api::edit<PersistentVolumeClaim>(step->document).metadata().annotations();
  annotations.set(api::kSelectedNode, node);
  annotations.set(wellknown::local_path::kRestoreFrom, volume);
  co_return std::string();
}

}  // namespace

Task<Result<std::string>> plan_volume(Session* s, RestoreStep* step) {
  const PersistentVolumeClaim claim(step->before);
  const std::string name = claim.spec().volume_name();
  if (!recreates_claim(*step) || name.empty()) co_return std::string();
  const Result<client::ObjectPtr> volume = co_await wait_for_reclaim(s, name);
  if (!volume) co_return "failed to read volume " + name + ": " + volume.error().message;
  if (!*volume) co_return co_await use_retained_data(s, step);
  const auto claim_ref = PersistentVolume((*volume)->root()).spec().claim_ref();
  const bool same_claim = claim_ref.namespace_() == step->ns && claim_ref.name() == step->name;
  if (claim_ref.is_set() && !same_claim) co_return "volume " + name + " is bound to another PVC";
  if (is_being_reclaimed(**volume)) {
    co_return "volume " + name + " is still being deleted; check that its node is running";
  }
  api::edit<PersistentVolumeClaim>(step->document).spec().set_volume_name(name);
  co_return std::string();
}

bool restores_data(const RestoreStep& step) {
  const PersistentVolumeClaim claim(step.document);
  return recreates_claim(step) &&
         (!claim.spec().volume_name().empty() ||
          claim.annotations().contains(wellknown::local_path::kRestoreFrom));
}

Task<Result<void>> rebind_volume(Session* s, const RestoreStep* step, bool dry_run) {
  const std::string name = PersistentVolumeClaim(step->document).spec().volume_name();
  if (!recreates_claim(*step) || name.empty()) co_return Result<void>();
  const client::Ref ref = client::resources::kPersistentVolumes.at("", name);
  SKIFF_CO_TRY(const client::ObjectPtr volume, co_await s->client.get(ref));
  const auto bound_to = PersistentVolume(volume->root()).spec().claim_ref();
  if (bound_to.namespace_() != step->ns || bound_to.name() != step->name) co_return Result<void>();
  // Without a UID, the reference reserves the volume for the next claim of that name.
  Value next = volume->root();
  const auto claim_ref = api::edit<PersistentVolume>(next).spec().claim_ref();
  claim_ref.clear_uid();
  claim_ref.clear_resource_version();
  const auto written = co_await s->client.update(ref, std::move(next), {.dry_run = dry_run});
  co_return written ? Result<void>() : written.error();
}

}  // namespace skiff::history

#include "dra/device_taint_eviction.hpp"

#include <algorithm>

#include "dra/resource_claim.hpp"
#include "node/taint_eviction.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {
namespace {

using resourcev1::DeviceRequestAllocationResult;
using resourcev1::DeviceTaint;
using resourcev1::DeviceTaintEffect;
using resourcev1::ResourceSlice;

constexpr const char* kByPool = "driver and pool";

std::string pool_key(DeviceRequestAllocationResult device) {
  return device.driver() + " " + device.pool();
}

std::string pool_key(ResourceSlice slice) {
  return slice.spec().driver() + " " + slice.spec().pool().name();
}

std::vector<std::string> pools_of(ResourceClaim claim) {
  std::set<std::string> out;
  for (const auto device : claim.status().allocation().devices().results()) {
    out.insert(pool_key(device));
  }
  return {out.begin(), out.end()};
}

// The NoExecute taints by device. They point into `slice`.
std::map<std::string_view, std::vector<DeviceTaint>> evicting_taints(ResourceSlice slice) {
  std::map<std::string_view, std::vector<DeviceTaint>> out;
  for (const resourcev1::Device device : slice.spec().devices()) {
    for (const DeviceTaint taint : device.taints()) {
      if (taint.effect() == DeviceTaintEffect::kNoExecute) out[device.name()].push_back(taint);
    }
  }
  return out;
}

// When the pods that use `device` must leave because of `taint`; nullopt for never.
std::optional<WallTime> eviction_time(DeviceRequestAllocationResult device, DeviceTaint taint) {
  if (taint.effect() != DeviceTaintEffect::kNoExecute) return std::nullopt;
  std::optional<std::int64_t> seconds;  // the shortest toleration applies
  for (const resourcev1::DeviceToleration toleration : device.tolerations()) {
    if (toleration.effect() != DeviceTaintEffect::kNoExecute) continue;
    if (!api::tolerates(toleration.json(), taint.json())) continue;
    if (!toleration.has_toleration_seconds()) return std::nullopt;
    const std::int64_t timeout = std::max<std::int64_t>(toleration.toleration_seconds(), 0);
    seconds = std::min(seconds.value_or(timeout), timeout);
  }
  return time_of(taint.time_added()).value_or(WallTime{}) + clamped_seconds(seconds.value_or(0));
}

class DeviceTaintEviction final : public LoopController {
 public:
  explicit DeviceTaintEviction(Context context)
      : LoopController(context),
        pods_(resource<corev1::Pod>()),
        claims_(resource<ResourceClaim>()),
        slices_(resource<ResourceSlice>()) {
    claims_.add_index(kByPool, pools_of);
    slices_.add_index(kByPool, [](ResourceSlice slice) { return std::vector{pool_key(slice)}; });
  }

  std::string_view name() const override { return "device-taint-eviction"; }

  void watch(WorkQueue& queue) override {
    slices_.add_handler([this, &queue](const auto& previous, const auto& current) {
      if (evicting_taints(*previous) == evicting_taints(*current)) return;
      const std::string key = pool_key(current ? *current : *previous);
      for (const auto& claim : claims_.by_index(kByPool, key)) add_pods(queue, *claim);
    });
    claims_.add_handler([this, &queue](const auto& previous, const auto& current) {
      if (previous) add_pods(queue, *previous);
      if (current && eviction_of(*current)) add_pods(queue, *current);
    });
    // A claim may be reserved for a pod before the cache shows the pod's node.
    pods_.add_handler([&queue](const auto& previous, const auto& current) {
      const bool newly_bound =
          previous->spec().node_name().empty() && !current->spec().node_name().empty();
      if (newly_bound && !current->spec().resource_claims().empty()) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  static void add_pods(WorkQueue& queue, ResourceClaim claim) {
    for (const auto consumer : claim.status().reserved_for()) {
      if (consumer.resource() == "pods") queue.add({claim.ns(), consumer.name()});
    }
  }

  // Returns a device's taints from the latest generation of its pool. They point into the cache.
  ListView<DeviceTaint> taints_of(DeviceRequestAllocationResult allocated) const {
    const auto slices = slices_.by_index(kByPool, pool_key(allocated));
    std::int64_t newest = 0;
    for (const auto& slice : slices) newest = std::max(newest, slice->spec().pool().generation());
    for (const auto& slice : slices) {
      if (slice->spec().pool().generation() != newest) continue;
      for (const resourcev1::Device device : slice->spec().devices()) {
        if (device.name() == allocated.device()) return device.taints();
      }
    }
    return api::absent<ListView<DeviceTaint>>();
  }

  // Returns the earliest eviction time due to the taints of the claim's devices.
  std::optional<WallTime> eviction_of(ResourceClaim claim) const {
    std::optional<WallTime> first;
    for (const auto device : claim.status().allocation().devices().results()) {
      for (const DeviceTaint taint : taints_of(device)) {
        const auto when = eviction_time(device, taint);
        if (when) first = std::min(first.value_or(*when), *when);
      }
    }
    return first;
  }

  // Returns the earliest eviction time of the pod's claims.
  std::optional<WallTime> eviction_of_pod(corev1::Pod pod) const {
    std::optional<WallTime> first;
    if (pod.spec().node_name().empty()) return first;
    for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
      const auto claim = claims_.get(pod.ns(), resource_claim_name(pod, entry).value_or(""));
      if (!claim || !reserved_for(*claim, pod.uid())) continue;
      const auto when = eviction_of(*claim);
      if (when) first = std::min(first.value_or(*when), *when);
    }
    return first;
  }

  CachedResource<corev1::Pod> pods_;
  CachedResource<ResourceClaim> claims_;
  CachedResource<ResourceSlice> slices_;
  std::set<NamespacedName> waiting_;  // pods with a scheduled eviction
};

Task<Result<Outcome>> DeviceTaintEviction::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto pod = pods_.get(key);
  if (!pod || pod->deleting() || api::is_pod_terminal(*pod)) {
    waiting_.erase(key);
    co_return outcome;
  }
  const auto when = eviction_of_pod(*pod);
  if (!when) {
    if (waiting_.erase(key) > 0) {
      event(*pod, "Normal", "DeviceTaintManagerEviction", "Cancelling deletion");
    }
    co_return outcome;
  }
  const auto left = *when - now();
  if (left > Duration{}) {
    waiting_.insert(key);
    outcome.requeue_after = left;
    co_return outcome;
  }
  waiting_.erase(key);
  event(*pod, "Normal", "DeviceTaintManagerEviction", "Marking for deletion");
  co_return co_await evict_tainted_pod(pods_, pod, "DeletionByDeviceTaintManager",
                                       "Device Taint manager: deleting due to NoExecute taint",
                                       now());
}

}  // namespace

std::unique_ptr<Controller> make_device_taint_eviction(Context context, const Options&) {
  return std::make_unique<DeviceTaintEviction>(context);
}

}  // namespace skiff::controllers

// Device taint eviction (KEP-5055): evicts pods that use devices with NoExecute taints.
#include <algorithm>
#include "controller.hpp"

#include "dra/resource_claim.hpp"
#include "node/taint_eviction.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/device_taints.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {
namespace {

using resourcev1::DeviceRequestAllocationResult;
using resourcev1::DeviceTaint;
using resourcev1::DeviceTaintEffect;
using resourcev1::DeviceTaintRule;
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
std::map<std::string_view, std::vector<DeviceTaint>> evicting_device_taints(ResourceSlice slice) {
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
    keep_earliest(seconds, std::max<std::int64_t>(toleration.toleration_seconds(), 0));
  }
  return time_of(taint.time_added()).value_or(WallTime{}) + clamped_seconds(seconds.value_or(0));
}

bool selects(DeviceTaintRule rule, DeviceRequestAllocationResult device) {
  return api::selects_device(rule, device.driver(), device.pool(), device.device());
}

// Whether `taint` on the devices that `rule` selects evicts the users of the claim, now or later.
bool evicts_users(DeviceTaintRule rule, DeviceTaint taint, ResourceClaim claim) {
  return std::ranges::any_of(claim.status().allocation().devices().results(), [&](auto device) {
    return selects(rule, device) && eviction_time(device, taint).has_value();
  });
}

// A key is that of a pod, or, without a namespace, that of a DeviceTaintRule.
class DeviceTaintEviction final : public LoopController {
 public:
  explicit DeviceTaintEviction(Context context) : LoopController(context, "device-taint-eviction") {
    claims_.add_index(kByPool, pools_of);
    slices_.add_index(kByPool, [](ResourceSlice slice) { return std::vector{pool_key(slice)}; });
    if (api::feature_enabled("DRADeviceTaintRules")) watch_rules();
    watches<ResourceSlice>(
        [this](auto slice) { return consumers_of(claims_.by_index(kByPool, pool_key(slice))); },
        when::changed([](ResourceSlice slice) {
          // Only the slices of a pool's newest generation count.
          return std::pair(slice.spec().pool().generation(), evicting_device_taints(slice));
        }));
    on_change(claims_, [this](const auto& previous, const auto& current) {
      enqueue(consumers_of({previous}));
      if (current && claim_eviction_time(*current)) enqueue(consumers_of({current}));
    });
    // A claim may be reserved for a pod before the cache shows the pod's node.
    reconciles<corev1::Pod>(when::becomes([](corev1::Pod pod) {
      return !pod.spec().resource_claims().empty() && !pod.spec().node_name().empty();
    }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void watch_rules() {
    rules_ = reconciles<DeviceTaintRule>(when::created_or_updated);
    const auto affected_pods = [this](DeviceTaintRule rule) {
      return consumers_of(all_where(
          claims_, [&](auto claim) { return evicts_users(rule, rule.spec().taint(), claim); }));
    };
    watches<DeviceTaintRule>(affected_pods, when::differs([](auto rule) { return rule.spec(); }));
    // A deleted pod's reservation is removed from its claims.
    watches<ResourceClaim>([this](ResourceClaim claim) {
      return all_where(*rules_,
                       [&](auto rule) { return evicts_users(rule, rule.spec().taint(), claim); });
    });
  }

  // The number of pods that the rule evicts, or would evict with the effect NoExecute.
  std::size_t count_affected_pods(DeviceTaintRule rule) const {
    Document taint(rule.spec().taint());
    taint.edit().set_effect(DeviceTaintEffect::kNoExecute);
    std::set<std::string> uids;
    for (const auto& claim : claims_.all()) {
      if (!evicts_users(rule, *taint, *claim)) continue;
      for (const auto consumer : claim->status().reserved_for()) {
        const auto pod = pods_.get(claim->ns(), consumer.name());
        if (pod->uid() == consumer.uid() && !api::is_pod_terminal(*pod)) uids.insert(pod->uid());
      }
    }
    return uids.size();
  }

  Task<Result<Outcome>> report_progress(NamespacedName key);

  static Keys consumers_of(const std::vector<Ptr<ResourceClaim>>& claims) {
    Keys pods;
    for (const auto& claim : claims) {
      for (const auto consumer : claim->status().reserved_for()) {
        if (consumer.resource() == "pods") pods.push_back({claim->ns(), consumer.name()});
      }
    }
    return pods;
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
  std::optional<WallTime> claim_eviction_time(ResourceClaim claim) const {
    std::optional<WallTime> first;
    for (const auto device : claim.status().allocation().devices().results()) {
      for (const DeviceTaint taint : taints_of(device))
        keep_earliest(first, eviction_time(device, taint));
      if (!rules_) continue;
      for (const auto& rule : rules_->all()) {
        if (selects(*rule, device))
          keep_earliest(first, eviction_time(device, rule->spec().taint()));
      }
    }
    return first;
  }

  // Returns the earliest eviction time of the pod's claims.
  std::optional<WallTime> pod_eviction_time(corev1::Pod pod) const {
    std::optional<WallTime> first;
    if (pod.spec().node_name().empty()) return first;
    const api::ResourceClaimNames names(pod);
    for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
      const auto claim = claims_.get(pod.ns(), names.of(entry).value_or(""));
      if (claim && reserved_for(*claim, pod.uid()))
        keep_earliest(first, claim_eviction_time(*claim));
    }
    return first;
  }

  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<ResourceClaim> claims_ = resource<ResourceClaim>();
  CachedResource<ResourceSlice> slices_ = resource<ResourceSlice>();
  std::optional<CachedResource<DeviceTaintRule>> rules_;  // unset in releases without them
  std::set<NamespacedName> waiting_;                      // pods with a scheduled eviction
};

Task<Result<Outcome>> DeviceTaintEviction::report_progress(NamespacedName key) {
  constexpr std::string_view kType = "EvictionInProgress";
  Outcome outcome;
  const auto rule = rules_->get(key);
  if (!rule) co_return outcome;
  const auto before = api::find_condition(rule->status(), kType);
  const bool is_current = before.is_set() && before.observed_generation() == rule->generation();
  const DeviceTaintEffect effect = rule->spec().taint().effect();
  const bool evicts = effect == DeviceTaintEffect::kNoExecute;
  if (is_current && !evicts) co_return outcome;  // a preview is made only once
  const std::size_t pods = count_affected_pods(*rule);
  std::string reason = "OtherEffect", message = "Only the effect NoExecute evicts pods.";
  if (evicts) {
    const bool has_started = is_current && before.reason() != "NotStarted";
    reason = pods > 0 ? "PodsPendingEviction" : has_started ? "Completed" : "NotStarted";
    message = fmt::format("Pods that are still to be evicted: {}.", pods);
  } else if (effect == DeviceTaintEffect::kNone) {
    reason = "NoEffect";
    message = fmt::format(
        "Pods that the effect NoExecute would have evicted when this rule last changed: {}.", pods);
  }
  Document status(rule->status());
  set_observed_condition(status.edit(),
                         {kType, evicts && pods > 0 ? "True" : "False", reason, message},
                         rule->generation(), now());
  SKIFF_CO_CHECK(co_await rules_->store_status(rule, std::move(status), &outcome));
  co_return outcome;
}

Task<Result<Outcome>> DeviceTaintEviction::reconcile(NamespacedName key) {
  if (key.ns.empty()) co_return co_await report_progress(key);
  Outcome outcome;
  const auto pod = pods_.get(key);
  if (!pod || pod->deleting() || api::is_pod_terminal(*pod)) {
    waiting_.erase(key);
    co_return outcome;
  }
  const auto when = pod_eviction_time(*pod);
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

// ResourceQuota usage calculation ("Resource Quotas" in the Kubernetes documentation), shared by
// quota admission and the quota controller.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "skiff/api/object.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api {

// Returns the API resource limited by `resource`, a key of spec.hard: pods for "requests.cpu",
// deployments.apps for "count/deployments.apps". Returns nullopt for an unknown name.
std::optional<GroupResource> quota_group_resource(std::string_view resource);

// Returns the quota usage of `object`, keyed like spec.hard.
ResourceList quota_usage(const GroupResource& group_resource, const Value& object);
// Whether that is the same for all objects of the resource, so that an empty one can stand for any.
bool is_only_counted(const GroupResource& group_resource);

// Returns true if `resource`, a key of spec.hard, limits an extended resource. Its usage is that of
// the pods plus claimed_extended_resources().
bool is_extended_quota(std::string_view resource);

// Whether `object` meets `scope`, a ScopedResourceSelectorRequirement.
bool in_quota_scope(const GroupResource& group_resource, const Value& object, const Value& scope);

// Returns the `scopes` and the `scopeSelector` of a ResourceQuota's spec as such requirements.
std::vector<Value> quota_scopes(const Value& spec);

// Returns the devices in one namespace's ResourceClaims, keyed by the quota names of the extended
// resources that their DeviceClasses provide (KEP-5004). Omits the devices that the scheduler has
// claimed for a pod's own requests, which count for the pod. `find_pod` takes a name, and returns
// null if there is no such pod.
ResourceList claimed_extended_resources(
    const std::vector<ObjectPtr>& claims, const std::vector<ObjectPtr>& device_classes,
    const std::function<ObjectPtr(const std::string&)>& find_pod);

// The total usage of one ResourceQuota in a namespace. Updated incrementally on each change,
// without rescanning other objects.
class QuotaTally {
 public:
  // `spec` is the spec of a ResourceQuota.
  explicit QuotaTally(Value spec);

  const Value& spec() const noexcept { return spec_; }
  // Scopes select pods or PVCs, so such a quota does not count the devices of ResourceClaims.
  bool has_scopes() const;
  // The API resources that the quota limits. Changes to others need not be reported.
  const std::set<GroupResource>& group_resources() const noexcept { return group_resources_; }

  // Records a create (`before` is null), update or delete (`after` is null). Returns true if used()
  // changed.
  bool change(const GroupResource& group_resource, const Value* before, const Value* after);
  // Returns the usage that a change would add, without recording it. Omits resources that would not
  // increase.
  ResourceList increase(const GroupResource& group_resource, const Value* before,
                        const Value* after) const;

  // A CPU or memory quota requires every container to specify that resource. Returns the missing
  // entries, as "limits.cpu for: log,web; requests.memory for: log", or "" if there are none.
  std::string missing_constraints(const Value& pod) const;

  // Stops counting pods that are stuck terminating (their node is gone), so that they do not block
  // new pods. Returns true if used() changed.
  bool release_stuck_pods(WallTime now);
  // Returns the next time at which release_stuck_pods() should be called.
  std::optional<WallTime> next_stuck_time() const;

  // One entry for each recognized key of spec.hard.
  const ResourceList& used() const noexcept { return used_; }

 private:
  struct TerminatingPod {
    WallTime stuck_from;
    ResourceList usage;
  };
  // Returns the usage of `object` under this quota; empty if the scopes exclude it.
  ResourceList usage_of(const GroupResource& group_resource, const Value& object) const;
  bool apply(const ResourceList& removed, const ResourceList& added);

  Value spec_;
  std::set<GroupResource> group_resources_;
  ResourceList used_;
  std::map<std::string, TerminatingPod, std::less<>>
      terminating_;  // by UID: pods that are being deleted
};

}  // namespace skiff::api

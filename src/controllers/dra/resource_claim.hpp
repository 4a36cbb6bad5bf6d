// The pure part of the ResourceClaim controller (KEP-4381).
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kDeviceClaimFinalizer = "resource.kubernetes.io/delete-protection";

// The claim behind an entry of a pod's spec.resourceClaims; "" while it has not been made. Empty:
// none is needed.
std::optional<std::string> device_claim_name(const api::Object& pod, const Value& entry);
// Whether a pod's entry may use the claim: one made from a template belongs to its pod.
bool device_claim_fits(const api::Object& pod, const Value& entry, const api::Object& claim);
bool reserved_for(const api::Object& claim, const std::string& pod_uid);

// What a pod's claims need.
struct PodClaimsPlan {
  struct Missing {
    std::string entry;  // its name in the pod's spec
    Value claim;        // to be created
  };
  std::vector<Missing> create;
  // Entry -> claim: what the pod's status does not say yet.
  std::vector<std::pair<std::string, std::string>> found;
  // Allocated claims that a pod uses which was bound without a scheduler that reserves them.
  std::vector<ObjectPtr> reserve;
  // Entry -> template that does not exist.
  std::vector<std::pair<std::string, std::string>> no_template;
};
using FindByName = std::function<ObjectPtr(const std::string& name)>;  // in the pod's namespace
// `owned`: claims whose controller is the pod.
PodClaimsPlan plan_pod_claims(const api::Object& pod, const FindByName& find_claim,
                              const FindByName& find_template, const std::vector<ObjectPtr>& owned);

// None of its containers runs or ever will.
bool pod_done(const api::Object& pod);

struct DeviceClaimPlan {
  std::optional<Value> status;  // replaces the present one
  bool unprotect = false;       // nothing is allocated: the finalizer can go
  bool remove = false;          // made for a pod that does not need it any more
};
// `done`: uids among its consumers that need it no more. `owner`: the pod of the name that the
// claim's owner has, or null.
DeviceClaimPlan plan_claim(const api::Object& claim, const std::set<std::string>& done,
                           const ObjectPtr& owner);

std::unique_ptr<Controller> make_pod_device_claims(Context context, const Options& options);
std::unique_ptr<Controller> make_device_claim_keeper(Context context, const Options& options);

}  // namespace skiff::controllers

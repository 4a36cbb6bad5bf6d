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

inline constexpr const char* kResourceClaimFinalizer = "resource.kubernetes.io/delete-protection";

// Returns the ResourceClaim name for an entry of spec.resourceClaims: "" if not yet created,
// nullopt if none is needed.
std::optional<std::string> resource_claim_name(const api::Object& pod, const Value& entry);
// Whether a pod's entry may use the claim: one made from a template belongs to its pod.
bool resource_claim_fits(const api::Object& pod, const Value& entry, const api::Object& claim);
bool reserved_for(const api::Object& claim, const std::string& pod_uid);

// What a pod's claims need.
struct PodClaimsPlan {
  struct Missing {
    std::string entry;     // its name in the pod's spec
    Value claim;           // to be created
    std::string replaces;  // the claim that the pod's status names, or ""
  };
  std::vector<Missing> create;
  // Entry -> claim, for those not yet in the pod's status.
  std::vector<std::pair<std::string, std::string>> found;
  // Allocated claims to reserve for a pod that was bound without the scheduler reserving them.
  std::vector<ObjectPtr> reserve;
  // Claims for an entry that has another one. They are created again if a response is lost.
  std::vector<ObjectPtr> duplicates;
  // Entry -> template that does not exist.
  std::vector<std::pair<std::string, std::string>> no_template;
};
using FindByName = std::function<ObjectPtr(const std::string& name)>;  // in the pod's namespace
// `owned`: claims whose controller is the pod.
PodClaimsPlan plan_pod_claims(const api::Object& pod, const FindByName& find_claim,
                              const FindByName& find_template, const std::vector<ObjectPtr>& owned);

// None of its containers runs or ever will.
bool pod_done(const api::Object& pod);

struct ResourceClaimPlan {
  std::optional<Value> status;    // replaces the present one
  bool remove_finalizer = false;  // nothing is allocated: the finalizer can go
  bool remove = false;            // made for a pod that does not need it any more
};
// `done` holds the UIDs of finished consumers. `owner` is the pod named by the claim's owner
// reference, or null.
ResourceClaimPlan plan_claim(const api::Object& claim, const std::set<std::string>& done,
                             const ObjectPtr& owner);

std::unique_ptr<Controller> make_pod_resource_claims(Context context, const Options& options);
std::unique_ptr<Controller> make_resource_claim_controller(Context context, const Options& options);

}  // namespace skiff::controllers

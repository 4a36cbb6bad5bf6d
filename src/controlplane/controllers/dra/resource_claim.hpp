// The ResourceClaim controllers (KEP-4381), and the pure functions that decide for them.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "api_types.hpp"
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/resource.hpp"

namespace skiff::controllers {

namespace resourcev1 = api::resourcev1;
using resourcev1::ResourceClaim;

inline constexpr const char* kResourceClaimFinalizer = "resource.kubernetes.io/delete-protection";

// Whether the pod is among the claim's consumers.
bool reserved_for(ResourceClaim claim, const std::string& pod_uid);

// The actions that a pod's ResourceClaims require.
struct PodClaimsPlan {
  struct Missing {
    std::string entry;              // its name in the pod's spec
    Document<ResourceClaim> claim;  // to be created
    std::string replaces;           // the claim that the pod's status names, or ""
  };
  std::vector<Missing> create;
  // Entry -> claim, for those not yet in the pod's status.
  std::vector<std::pair<std::string, std::string>> found;
  // Allocated claims to reserve for a pod that was bound without the scheduler reserving them.
  std::vector<Ptr<ResourceClaim>> reserve;
  // Claims for an entry that has another one. They are created again if a response is lost.
  std::vector<Ptr<ResourceClaim>> duplicates;
  // Entry -> template that does not exist.
  std::vector<std::pair<std::string, std::string>> no_template;
};
template <class T>
using FindByName = std::function<Ptr<T>(const std::string& name)>;  // in the pod's namespace
// `owned`: claims whose controller is the pod.
PodClaimsPlan plan_pod_claims(corev1::Pod pod, const FindByName<ResourceClaim>& find_claim,
                              const FindByName<resourcev1::ResourceClaimTemplate>& find_template,
                              const std::vector<Ptr<ResourceClaim>>& owned);

// None of its containers runs or ever will.
bool pod_done(corev1::Pod pod);

struct ResourceClaimPlan {
  std::optional<Document<resourcev1::ResourceClaimStatus>> status;  // replaces the present one
  bool remove_finalizer = false;  // nothing is allocated: the finalizer can go
  bool remove = false;            // made for a pod that does not need it any more
};
// `done` holds the UIDs of finished consumers. `owner` is the pod named by the claim's owner
// reference, or unset.
ResourceClaimPlan plan_claim(ResourceClaim claim, const std::set<std::string>& done,
                             corev1::Pod owner);

}  // namespace skiff::controllers

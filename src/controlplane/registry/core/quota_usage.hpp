// Tracks ResourceQuota usage per namespace on the write path.
//
// The quota's status, written by the controller, lags behind, so the stored objects are counted.
// Writes that this server has not seen are bounded by a counter: each write adds the largest
// fraction of a limit that it takes, and commits only if the others have added no more than the
// smallest fraction that it leaves. So writes conflict only near a limit.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/api/quota.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

struct AdmissionRequest;
struct Call;
struct Core;

// A write to an object in a namespace.
struct QuotaRequest {
  const api::Resource& resource;  // as stored
  const std::string& ns;
  const api::Value& doc;
  const api::Value* old;  // null on create
};

bool is_subject_to_quotas(const AdmissionRequest& request);
// Fails if a pod's containers do not specify the resources that the quota limits.
Result<void> check_specified(const QuotaRequest& request, std::string_view subresource,
                             const std::string& quota, const api::QuotaTally& tally);
// Fails if `requested` and `used` together exceed `hard`.
Result<void> check_quota_limits(const QuotaRequest& request, const std::string& quota,
                                const api::ResourceList& requested, const api::ResourceList& used,
                                const api::ResourceList& hard);

class QuotaUsage {
 public:
  explicit QuotaUsage(store::Store& store) : store_(store) {}

  // Rejects a write that exceeds a quota; otherwise adds its charge to the transaction.
  // Namespaces without quotas are not tracked.
  Result<void> admit(Call& call, const AdmissionRequest& request);

 private:
  // The usage of one quota by one kind.
  using Account = api::QuotaTally;
  // One kind of one namespace.
  struct ResourceUsage {
    api::GroupResource group_resource;
    store::Range range;
    std::unique_ptr<store::Watch> watch;                   // null while no quota covers this kind
    std::map<std::string, Account, std::less<>> accounts;  // by the quota's name
  };

  // Returns the usage, brought up to date with the store and with `quotas`.
  ResourceUsage& usage_of(const Core& core, const std::string& ns, const api::Resource& resource,
                          const std::vector<store::ItemPtr>& quotas);
  void update_accounts(ResourceUsage& usage, const std::vector<store::ItemPtr>& quotas);
  // Extended resources are shared by pods and ResourceClaims.
  struct ExtendedUsage {
    const ResourceUsage* other =
        nullptr;  // of the kind that is not written; null if no quota is concerned
    const ResourceUsage* pods = nullptr;
    api::ResourceList claimed;  // by the namespace's claims
    api::ResourceList added;    // by the claim that is written

    // Adds to `requested` what the write takes of this quota, and returns the committed usage that
    // the ResourceUsage of the written kind does not count.
    api::ResourceList apply(const std::string& quota, api::ResourceList& requested) const;
  };
  ExtendedUsage extended_usage(const Core& core, const QuotaRequest& request,
                               const std::vector<store::ItemPtr>& quotas);
  Result<void> charge(Call& call, const QuotaRequest& request,
                      const std::vector<store::ItemPtr>& quotas);
  void apply_changes(ResourceUsage& usage);
  void recount(ResourceUsage& usage, Account* only);
  static Result<void> check(const QuotaRequest& request, const std::string& quota,
                            const Account& account, const api::ResourceList& requested,
                            api::ResourceList used, store::Increment& charge);

  store::Store& store_;
  std::map<std::string, ResourceUsage, std::less<>> usages_;  // by the prefix of their keys
};

}  // namespace skiff::registry

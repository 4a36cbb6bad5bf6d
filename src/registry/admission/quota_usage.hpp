// Tracks ResourceQuota usage per namespace on the write path.
//
// The quota's status, written by the controller, lags behind. Exact counts allow concurrent writes
// (one commit for all pods of a ReplicaSet) without exceeding the quota. Only this process's
// in-flight writes are counted, so several servers can together exceed a quota by their in-flight
// writes.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/api/quota.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/store/store.hpp"

namespace skiff::registry {

struct AdmissionRequest;
struct Call;

class QuotaUsage {
 public:
  explicit QuotaUsage(store::Store& store) : store_(store) {}

  // Rejects a write that exceeds a quota; otherwise reserves its usage until the write settles.
  // Namespaces without quotas are not tracked.
  Result<void> admit(Call& call, const AdmissionRequest& request);

 private:
  // One quota, as far as one kind is concerned.
  struct Account {
    api::QuotaTally tally{api::Value()};
    // Usage reserved for writes that are not yet durable, by object key.
    std::map<std::string, api::ResourceList, std::less<>> promised;
    api::ResourceList total_reserved;

    void promise(const std::string& key, const api::ResourceList& amounts);
    void release(std::string_view key);
  };
  // One kind of one namespace.
  struct Page {
    api::GroupResource kind;
    store::Range range;
    std::unique_ptr<store::Watch> watch;                   // null while no quota is about this kind
    std::map<std::string, Account, std::less<>> accounts;  // by the quota's name
  };

  // Returns the page, brought up to date with the store and with `quotas`.
  Page& page_of(const Call& call, const api::Resource& resource,
                const std::vector<store::ItemPtr>& quotas);
  void update_accounts(Page& page, const std::vector<store::ItemPtr>& quotas);
  // Extended resources are shared by pods and ResourceClaims.
  struct ExtendedUsage {
    const Page* other = nullptr;  // of the kind that is not written; null if no quota is concerned
    const Page* pods = nullptr;
    api::ResourceList claimed;  // by the namespace's claims
    api::ResourceList added;    // by the claim that is written

    // Adds to `wanted` what the write takes of this quota, and returns the usage that the page of
    // the written kind does not count.
    api::ResourceList apply(const std::string& quota, api::ResourceList& wanted) const;
  };
  ExtendedUsage extended_usage(const Call& call, const std::vector<store::ItemPtr>& quotas,
                               const api::Value& doc);
  void follow(Page& page);
  void recount(Page& page, Account* only);
  static Result<void> check(const Call& call, const std::string& quota, const Account& account,
                            const api::Value& doc, const api::ResourceList& wanted,
                            api::ResourceList taken);

  store::Store& store_;
  std::map<std::string, Page, std::less<>> pages_;  // by the prefix of their keys
};

}  // namespace skiff::registry

// The in-process client::Client, without HTTP, copying or encoding. Reads return shared objects,
// and a batch is one commit. Each client has a user identity and is authorized and queued like a
// remote caller, but waits where that would get status 429.
#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::registry {

class DirectClient final : public client::Client {
 public:
  struct Options {
    LeadershipPtr leadership;  // see WriteContext; may be null
    // Lists fall back to the local copy if there is no quorum. Only for the informers of a server's
    // own node, so that pods, Services and DNS work after a restart during an outage.
    bool lists_without_quorum = false;
  };

  // `registry` must outlive the client. Members of system:masters may do everything, as may any
  // user until Registry::set_admission is called.
  DirectClient(Registry& registry, User user);
  DirectClient(Registry& registry, User user, Options options);

  Task<Result<ObjectPtr>> get(client::Ref ref) override;
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override;
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override;
  Task<Result<ObjectPtr>> create(client::Ref ref, Value object,
                                 client::WriteOptions options) override;
  Task<Result<ObjectPtr>> update(client::Ref ref, Value object,
                                 client::WriteOptions options) override;
  Task<Result<ObjectPtr>> patch(client::Ref ref, api::PatchType type, Value patch,
                                client::WriteOptions options) override;
  Task<Result<ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override;
  Task<std::vector<Result<ObjectPtr>>> batch(std::vector<client::Write> writes) override;

 private:
  Task<Result<Target>> target_of(std::string_view verb, const client::Ref* ref,
                                 const ListOptions* options = nullptr) const;
  Task<std::shared_ptr<void>> acquire_seat(std::string_view verb, const Target* target,
                                           std::size_t objects = 1) const;
  WriteContext context(client::WriteOptions options = client::WriteOptions()) const;
  Registry& registry_;
  UserPtr user_;
  Options options_;
};

// Identities of the server's components.
User component_user(std::string name);             // "system:kube-scheduler"
User node_user(const std::string& node_name);      // system:node:NAME
User controller_user(const std::string& account);  // a service account of kube-system
User master_user(std::string name);                // a member of system:masters

}  // namespace skiff::registry

// client::Client in process: no HTTP, no copies, no encoding. Reads hand out the objects every
// other reader shares; a batch is one commit. Whoever speaks through it has an identity and the
// rights of that, as if the request had come from another machine.
#pragma once

#include "skiff/client/client.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::registry {

class DirectClient final : public client::Client {
 public:
  // `registry` outlives this. Everything is allowed to members of system:masters, and to everybody
  // as long as the registry has nobody to ask (Registry::set_admission).
  DirectClient(Registry& registry, User user);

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
  WriteContext context(client::WriteOptions options = client::WriteOptions()) const;
  Registry& registry_;
  UserPtr user_;
};

// Who the parts of the server are.
User component_user(std::string name);             // "system:kube-scheduler"
User node_user(const std::string& node_name);      // system:node:NAME
User controller_user(const std::string& account);  // a service account of kube-system
User master_user(std::string name);                // of system:masters, who may do everything

}  // namespace skiff::registry

// The admission plugins that need the authorizer or the network.
#pragma once

#include "admission/policies.hpp"
#include "admission/webhooks.hpp"
#include "authz/authorizer.hpp"
#include "flowcontrol/flow_control.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::apiserver {

class ServerAdmission final : public registry::Admission {
 public:
  ServerAdmission(Env env, registry::Registry& registry, Authorizer& authorizer,
                  FlowControl& flow_control, const Options& options);

  Task<Result<void>> authorize(const User* user, std::string_view verb,
                               const registry::Target* target,
                               const registry::ListOptions* options) override;
  Task<api::Value> review_access(api::Value review) override;
  Task<std::shared_ptr<void>> acquire_seat(const User* user, std::string_view verb,
                                           const registry::Target* target,
                                           std::size_t objects) override;

  std::vector<registry::PluginEntry> plugins() override;
  Task<Result<std::vector<api::Value>>> convert(api::ResourcePtr to,
                                                std::vector<api::Value> documents) override;

  // Adds a plugin at Plugin::extensions. Call before Registry::set_admission().
  void add(std::shared_ptr<registry::AdmissionPlugin> plugin) {
    extensions_.push_back(std::move(plugin));
  }
  std::vector<std::string> failing_webhooks();  // as in ApiServer

 private:
  registry::Registry& registry_;
  Authorizer& authorizer_;
  FlowControl& flow_control_;
  std::string own_node_;
  std::vector<PermissionRule> rules_;
  WebhookClient client_;
  Converter converter_;
  Policies policies_;
  Webhooks webhooks_;
  std::vector<std::shared_ptr<registry::AdmissionPlugin>> extensions_;
};

}  // namespace skiff::apiserver

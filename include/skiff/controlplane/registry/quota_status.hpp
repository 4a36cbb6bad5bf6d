// ResourceQuota admission for a server without controllers, whose clients write the quotas' status.
#pragma once

#include <memory>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {

// Takes the place of Plugin::resource_quota. As in kube-apiserver, a write must fit between
// status.used and status.hard, and adds to status.used, here in the same transaction. So a quota
// without a status limits nothing, and a deletion frees nothing. `registry` outlives the plugin.
std::shared_ptr<AdmissionPlugin> make_quota_status_plugin(Registry& registry);

}  // namespace skiff::registry

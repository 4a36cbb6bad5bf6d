// What this feature adds to a server: controllers, roles, admission and authorization.
#pragma once

#include "config/route.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/controlplane/apiserver/extensions.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/controlplane/registry/extensions.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::ingress {

// They run on the leader, maintain the built-in classes and write statuses.
std::unique_ptr<controllers::Controller> make_ingress_controller(controllers::Context context);
// It finds the conflicts between listeners for nodes that have `ports` as their --ingress-ports.
std::unique_ptr<controllers::Controller> make_gateway_controller(WebPorts ports,
                                                                 controllers::Context context);

// The ServiceAccount of the Ingress and Gateway controllers.
inline constexpr const char* kControllerAccount = "ingress-controller";

// Adds the controllers' role, and what the proxy of each node reads.
void add_roles(registry::Extensions& registry);

// A plugin that warns about the settings of an Ingress, Gateway, route, their classes or a Service
// that the built-in proxy does not implement. It rejects nothing, and ignores objects of another
// controller's class. `store` must outlive it.
std::shared_ptr<registry::AdmissionPlugin> make_warning_plugin(const store::Store& store);

// Records when an Ingress or a Gateway API object first named each host, in kHostsAddedAnnotation.
// By age alone, the author of an old object could take any newer host by editing that object.
// Both must outlive the plugin.
std::shared_ptr<registry::AdmissionPlugin> make_host_claim_plugin(const Clock& clock,
                                                                  const store::Store& store);

// Lets nodes read the Secrets and ConfigMaps that the built-in proxy uses for an Ingress or for the
// Gateway API, with a ReferenceGrant if the reference is from another namespace. `store` must
// outlive the rule's last call.
apiserver::NodeReadRule make_node_read_rule(store::Store& store);

}  // namespace skiff::ingress

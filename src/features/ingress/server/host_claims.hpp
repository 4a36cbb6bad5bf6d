// Records when an Ingress or a Gateway API object first named each host, in kHostsAddedAnnotation.
// By age alone, the author of an old object could take any newer host by editing that object.
#pragma once

#include <memory>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::ingress {

// Both must outlive the plugin.
std::shared_ptr<registry::AdmissionPlugin> make_host_claim_plugin(const Clock& clock,
                                                                  const store::Store& store);

}  // namespace skiff::ingress

// API warnings for unsupported Ingress and Gateway API settings.
#pragma once

#include <memory>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::ingress {

// A plugin that warns about the settings of an Ingress, Gateway, route, their classes or a Service
// that the built-in proxy does not implement. It rejects nothing, and ignores objects of another
// controller's class. `store` must outlive it.
std::shared_ptr<registry::AdmissionPlugin> make_warning_plugin(const store::Store& store);

}  // namespace skiff::ingress

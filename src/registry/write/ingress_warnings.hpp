// API warnings for unsupported Ingress and Gateway API settings.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

// Warns about the settings of an Ingress, Gateway, route, their classes or a Service that the
// built-in proxy does not implement. Does nothing for other kinds, or for objects of another
// controller's class.
void warn_about_unsupported_routing(const Call& call, const api::Value& doc);

}  // namespace skiff::registry

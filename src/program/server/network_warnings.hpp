// API warnings for objects that assume that cluster DNS is CoreDNS.
#pragma once

#include <memory>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::server {

std::shared_ptr<registry::AdmissionPlugin> make_network_warnings(bool serves_dns);

}  // namespace skiff::server

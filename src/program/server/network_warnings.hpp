// API warnings for objects that assume that cluster DNS is CoreDNS.
#pragma once

#include <memory>

#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::server {

std::shared_ptr<registry::AdmissionPlugin> make_network_warnings(
    const daemon::ServerOptions& options);

}  // namespace skiff::server

// API warnings for objects that assume that cluster DNS is CoreDNS.
#pragma once

#include <memory>

#include "skiff/process/options.hpp"
#include "skiff/registry/admission.hpp"

namespace skiff::server {

std::shared_ptr<registry::AdmissionPlugin> make_network_warnings(
    const process::ServerOptions& options);

}  // namespace skiff::server

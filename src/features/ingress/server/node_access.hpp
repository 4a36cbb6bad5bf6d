// Which Secrets and ConfigMaps the ingress proxies of all nodes need.
#pragma once

#include <string>
#include <string_view>

#include "skiff/storage/store/store.hpp"

namespace skiff::ingress {

// Whether the built-in proxy uses this object for an Ingress or for the Gateway API, with a
// ReferenceGrant if the reference is from another namespace. `resource` is "secrets" or
// "configmaps". Use only on the event loop.
bool is_needed_by_nodes(const store::Store& store, std::string_view resource, const std::string& ns,
                        const std::string& name);

}  // namespace skiff::ingress

// Which Secrets the built-in Ingress proxy, and therefore every node, needs.
#pragma once

#include <string>

#include "skiff/store/store.hpp"

namespace skiff::ingress {

// Whether an Ingress or Gateway that skiff serves uses the Secret as its TLS certificate or in an
// implemented annotation. A Gateway in another namespace also needs a ReferenceGrant.
bool is_needed_by_nodes(const store::Store& store, const std::string& ns,
                        const std::string& secret);

}  // namespace skiff::ingress

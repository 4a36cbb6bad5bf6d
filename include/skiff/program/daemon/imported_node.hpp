// The credentials that a node had before `skiff migrate`.
#pragma once

namespace skiff::daemon {

// The name of a key pair in DATA_DIR/pki. A token cannot take the name of a Node that is in use, so
// the node proves with this pair that the name is its own.
inline constexpr const char* kImportedNodePair = "imported-node";

}  // namespace skiff::daemon

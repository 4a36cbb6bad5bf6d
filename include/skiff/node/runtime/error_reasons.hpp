// The reasons of the errors that callers of Runtime tell apart.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

// create_container(): a Mount's sub_path escapes its volume, or cannot be opened or created.
inline constexpr ErrorReason kInvalidSubPath{"InvalidSubPath"};
// The CRI runtime did not answer, so nothing is known about the outcome.
inline constexpr ErrorReason kRuntimeUnreachable{"RuntimeUnreachable"};
// stop_container(), exec_sync(): a CRI runtime failed, which says nothing about the container.
inline constexpr ErrorReason kRuntimeFailed{"RuntimeFailed"};
// ImageStore::pull(): the node does not trust the registry's certificate, or the other way round.
inline constexpr ErrorReason kRegistryCertificate{"RegistryCertificate"};

}  // namespace skiff::runtime

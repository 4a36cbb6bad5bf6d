// The CEL errors that callers tell apart.
#pragma once

#include "skiff/base/result.hpp"

namespace skiff::api::cel {

inline constexpr ErrorReason kNoOverload{"CelNoOverload"};  // of an evaluation
inline constexpr ErrorReason kUndefinedField{"CelUndefinedField"};  // of check()

}  // namespace skiff::api::cel

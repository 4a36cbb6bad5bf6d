#pragma once

namespace skiff::wellknown {

// An annotation of nodes: a sentence that says what does not work for lack of kernel features.
inline constexpr const char* kKernelLimits = "skiff.io/kernel-limits";

}  // namespace skiff::wellknown

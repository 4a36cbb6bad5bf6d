// Why one object is not healthy: the warnings of `skiff status` that concern it, and what its own
// status lacks. Pure.
#pragma once

#include "related_workloads.hpp"
#include "skiff/features/diagnostics/health.hpp"

namespace skiff::diagnostics {

// Returns the subject's own state first, and then the causes; nothing if it is healthy. Unlike
// `skiff status`, it allows no time for starting or stopping. `related` is from
// related_workloads(), and `nodes` is a list or null.
std::vector<Health::Warning> explain_health(const Subject& subject, const Workloads& related,
                                            const api::Value& nodes);

}  // namespace skiff::diagnostics

// Seccomp profiles in their two JSON forms: the OCI runtime-spec's linux.seccomp, and the profile
// files that localhostProfile names (the same with archMap, includes and excludes).
#pragma once

#include "skiff/api/record.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::sys {
void json_fields(api::JsonFields& f, SeccompProfile& profile);
}

namespace skiff::runtime {

// Rules whose includes/excludes do not fit `capabilities` and this architecture are left out.
Result<sys::SeccompProfile> seccomp_from_json(const api::Value& json,
                                              sys::CapabilitySet capabilities);

}  // namespace skiff::runtime

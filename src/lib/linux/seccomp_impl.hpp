// Compiles seccomp filters for any CPU architecture, so that the arm64 filter can be tested on
// other machines.
#pragma once

#include "skiff/lib/linux/security.hpp"

namespace skiff::sys {

// `native` is libseccomp's token for the machine, such as SCMP_ARCH_AARCH64.
SeccompProfile default_profile_on(std::uint32_t native, CapabilitySet capabilities);
Result<SeccompProgram> compile_seccomp_on(std::uint32_t native, const SeccompProfile& profile);

}  // namespace skiff::sys

// Container confinement: capabilities, seccomp and AppArmor.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// A set of capabilities, bit n being capability number n (capabilities(7)).
using CapabilitySet = std::uint64_t;

// Accepts "NET_ADMIN", "CAP_NET_ADMIN" in any case.
std::optional<int> capability_number(std::string_view name) noexcept;
std::string_view capability_name(int number) noexcept;  // "CAP_NET_ADMIN"; "" when unknown
// All capabilities of the running kernel (/proc/sys/kernel/cap_last_cap).
CapabilitySet all_capabilities() noexcept;
// This process's bounding set, which limits what it can grant.
CapabilitySet bounding_capabilities() noexcept;
// The capabilities that container engines grant by default.
CapabilitySet default_capabilities() noexcept;
// Changes `base` in containerd's order: adds "ALL", drops "ALL", adds the named capabilities, drops
// the named ones. As in runc, unknown names have no effect; they are appended to `unknown`. A name
// with the prefix CAP_ can be dropped, but is unknown in `add`: policies do not expect it there.
CapabilitySet adjust_capabilities(CapabilitySet base, const std::vector<std::string>& add,
                                  const std::vector<std::string>& drop,
                                  std::vector<std::string>* unknown = nullptr);

// A system-call filter, in the terms of the OCI runtime-spec's linux.seccomp.
struct SeccompArg {
  unsigned index = 0;
  std::uint64_t value = 0;
  std::uint64_t value_two = 0;
  std::string op;  // SCMP_CMP_EQ ...
};
struct SeccompRule {
  std::vector<std::string> names;
  std::string action;  // SCMP_ACT_ALLOW ...
  std::optional<unsigned> errno_ret;
  std::vector<SeccompArg> args;
};
struct SeccompProfile {
  std::string default_action = "SCMP_ACT_ERRNO";
  std::optional<unsigned> default_errno_ret;
  std::vector<std::string> architectures;  // besides the native one: SCMP_ARCH_X86 ...
  std::vector<SeccompRule> rules;
  std::vector<std::string> flags;  // for loading the program: SECCOMP_FILTER_FLAG_LOG ...
};

// The default profile of container engines: allows the system calls in common use, except those
// that bypass container isolation. Some calls depend on the capabilities the process has.
SeccompProfile default_seccomp_profile(CapabilitySet capabilities);

// The BPF program (struct sock_filter, 8 bytes each). Calls that libseccomp does not
// know are left out, as engines do. Equal profiles share one program.
using SeccompProgram = std::shared_ptr<const std::vector<std::uint64_t>>;
Result<SeccompProgram> compile_seccomp(const SeccompProfile& profile);

// Whether the kernel enforces AppArmor profiles. Reads a file.
bool has_apparmor();
// Returns the AppArmor profile name for a container, or "" for none. `requested` is the CRI name:
// "runtime/default", "unconfined", "localhost/NAME" (not_found unless loaded), or "" for the
// default profile if available. Blocks, because the default profile is loaded on first use.
Result<std::string> apparmor_profile(const std::string& requested, bool privileged);

}  // namespace skiff::sys

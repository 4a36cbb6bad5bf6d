// Linux capability names and sets.
#include <sys/prctl.h>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

// By number, capabilities(7).
constexpr std::string_view names[] = {
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETPCAP",
    "CAP_LINUX_IMMUTABLE",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_BROADCAST",
    "CAP_NET_ADMIN",
    "CAP_NET_RAW",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_SYS_MODULE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_CHROOT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_PACCT",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_NICE",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_MKNOD",
    "CAP_LEASE",
    "CAP_AUDIT_WRITE",
    "CAP_AUDIT_CONTROL",
    "CAP_SETFCAP",
    "CAP_MAC_OVERRIDE",
    "CAP_MAC_ADMIN",
    "CAP_SYSLOG",
    "CAP_WAKE_ALARM",
    "CAP_BLOCK_SUSPEND",
    "CAP_AUDIT_READ",
    "CAP_PERFMON",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
};

std::string canonical(std::string_view name) {
  std::string out = upper(name);
  if (!out.starts_with("CAP_")) out.insert(0, "CAP_");
  return out;
}

bool is_all(std::string_view name) { return upper(name) == "ALL"; }

CapabilitySet bit(int number) { return CapabilitySet{1} << static_cast<unsigned>(number); }

CapabilitySet set_of(const std::vector<std::string>& list, const char* prefix,
                     std::vector<std::string>* unknown) {
  CapabilitySet set = 0;
  for (const auto& name : list) {
    if (const auto number = capability_number(prefix + name)) {
      set |= bit(*number);
    } else if (unknown != nullptr && !is_all(name)) {
      unknown->push_back(name);
    }
  }
  return set;
}

}  // namespace

std::optional<int> capability_number(std::string_view name) noexcept {
  std::string wanted = canonical(name);
  for (std::size_t i = 0; i < std::size(names); ++i) {
    if (names[i] == wanted) return static_cast<int>(i);
  }
  return std::nullopt;
}

std::string_view capability_name(int number) noexcept {
  if (number < 0 || static_cast<std::size_t>(number) >= std::size(names)) return {};
  return names[number];
}

CapabilitySet all_capabilities() noexcept {
  static const CapabilitySet all = [] {
    std::string text;
    int last = static_cast<int>(std::size(names)) - 1;
    if (real_system().read_file("/proc/sys/kernel/cap_last_cap", text) >= 0) {
      std::from_chars(text.data(), text.data() + text.size(), last);
    }
    return last >= 63 ? ~CapabilitySet{0} : bit(last + 1) - 1;
  }();
  return all;
}

CapabilitySet bounding_capabilities() noexcept {
  static const CapabilitySet bounding = [] {
    CapabilitySet set = 0;
    for (int i = 0; i < 64; ++i) {
      if ((all_capabilities() & bit(i)) != 0 &&
          real_system().prctl(PR_CAPBSET_READ, static_cast<unsigned long>(i), 0) == 1) {
        set |= bit(i);
      }
    }
    return set;
  }();
  return bounding;
}

CapabilitySet default_capabilities() noexcept {
  constexpr std::string_view granted[] = {
      "CHOWN",   "DAC_OVERRIDE", "FSETID",           "FOWNER",
      "MKNOD",   "NET_RAW",      "SETGID",           "SETUID",
      "SETFCAP", "SETPCAP",      "NET_BIND_SERVICE", "SYS_CHROOT",
      "KILL",    "AUDIT_WRITE"};
  CapabilitySet set = 0;
  for (auto name : granted) set |= bit(*capability_number(name));
  return set;
}

CapabilitySet adjust_capabilities(CapabilitySet base, const std::vector<std::string>& add,
                                  const std::vector<std::string>& drop,
                                  std::vector<std::string>* unknown) {
  const CapabilitySet added = set_of(add, "CAP_", unknown);
  const CapabilitySet dropped = set_of(drop, "", unknown);
  if (std::ranges::any_of(add, is_all)) base = all_capabilities();
  if (std::ranges::any_of(drop, is_all)) base = 0;
  return (base | added) & ~dropped;
}

}  // namespace skiff::sys

// AppArmor profiles for containers.
#include "apparmor.hpp"

#include <atomic>
#include <sstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::sys {
namespace {

constexpr std::string_view kDefaultProfile = "skiff-default";

// Denies mounts and access to kernel files, in addition to the restrictions of namespaces,
// capabilities and masked paths (apparmor.d(5)).
//
// A kernel with apparmor_restrict_unprivileged_unconfined stacks the profile on skiff's label, in
// alphabetical order: "skiff-default//&unconfined". That label can be any profile in unconfined
// mode, such as that of the terminal. So only the sender's policy limits who acts on a container.
constexpr std::string_view kDefaultProfileText = R"(
profile skiff-default flags=(attach_disconnected,mediate_deleted) {
  file,
  network,
  capability,
  umount,
  signal (receive),
  signal (send) peer=skiff-default,
  signal (send) peer=skiff-default//&**,
  signal (send) peer=**//&skiff-default,
  signal (send) peer=**//&skiff-default//&**,
  ptrace (tracedby, readby),
  ptrace (trace, read) peer=skiff-default,
  ptrace (trace, read) peer=skiff-default//&**,
  ptrace (trace, read) peer=**//&skiff-default,
  ptrace (trace, read) peer=**//&skiff-default//&**,
  deny mount,
  deny /**/sysrq-trigger rwklx,
  deny /**/kcore rwklx,
  deny /proc/sys/kernel/core_pattern wklx,
  deny /proc/sys/kernel/modprobe wklx,
  deny /sys/firmware/** rwklx,
  deny /sys/kernel/debug/** rwklx,
  deny /sys/kernel/security/** rwklx,
}
)";

bool is_loaded(std::string_view profile) {
  // Each line has the form "NAME (enforce)".
  std::istringstream lines(files::read_or_empty("/sys/kernel/security/apparmor/profiles"));
  for (std::string line; std::getline(lines, line);) {
    if (line.substr(0, line.rfind(" (")) == profile) return true;
  }
  return false;
}

Result<void> replace_default() {
  const auto result =
      run_program({.argv = {"apparmor_parser", "-Kr"}, .input = std::string(kDefaultProfileText)});
  if (!result && result.error().code == Code::not_found) {
    return Error{Code::unavailable,
                 "AppArmor's default profile needs apparmor_parser (Debian's package apparmor)"};
  }
  if (!result) return result.error();
  if (result->status == 0) return {};
  return Error{Code::unavailable, "failed to load AppArmor's default profile: " + result->errors};
}

Result<void> load_default() {
  static std::atomic<bool> is_current;
  if (!is_loaded(kDefaultProfile)) {
    record_host_change({HostChange::Kind::apparmor_profile, std::string(kDefaultProfile)});
    SKIFF_CHECK(replace_default());
  } else if (!is_current) {
    // Another release may have loaded it. Running containers get the new rules too.
    if (const Result<void> replaced = replace_default(); !replaced) {
      log::warn("runtime", "failed to update the AppArmor profile", {{"error", replaced.error()}});
    }
  }
  is_current = true;
  return {};
}

}  // namespace

std::string_view default_apparmor_policy() { return kDefaultProfileText; }

bool is_unconfined_label(std::string_view label) {
  label = trim(label);
  return label == "unconfined" || label.ends_with(" (unconfined)");
}

bool apparmor_label_has(std::string_view label, std::string_view profile) {
  const std::string stack = fmt::format("//&{}//&", label.substr(0, label.rfind(" (")));
  return stack.find(fmt::format("//&{}//&", profile)) != std::string::npos;
}

bool has_apparmor() {
  return files::read_or_empty("/sys/module/apparmor/parameters/enabled").starts_with('Y');
}

Result<std::string> apparmor_profile(const std::string& requested, bool privileged) {
  constexpr std::string_view kLocal = "localhost/";
  if (requested == "unconfined" || !has_apparmor()) return std::string();
  if (requested.starts_with(kLocal)) {
    std::string name = requested.substr(kLocal.size());
    if (is_loaded(name)) return name;
    return Error{Code::not_found, "apparmor profile not found " + name};
  }
  if (privileged) return std::string();
  // If skiff itself is confined, it cannot select a profile, and containers inherit its own.
  const bool unconfined = is_unconfined_label(files::read_or_empty("/proc/self/attr/current"));
  const Result<void> loaded =
      unconfined ? load_default()
                 : Error{Code::unavailable, "skiff itself is confined by AppArmor"};
  if (loaded) return std::string(kDefaultProfile);
  if (requested.empty()) return std::string();
  return loaded.error();
}

}  // namespace skiff::sys

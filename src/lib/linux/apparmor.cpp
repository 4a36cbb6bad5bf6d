// AppArmor profiles for containers.
#include <sstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::sys {
namespace {

constexpr std::string_view kDefaultProfile = "skiff-default";

// Denies mounts and access to kernel files, in addition to the restrictions of namespaces,
// capabilities and masked paths (apparmor.d(5)).
constexpr std::string_view kDefaultProfileText = R"(
profile skiff-default flags=(attach_disconnected,mediate_deleted) {
  file,
  network,
  capability,
  umount,
  signal (receive) peer=unconfined,
  signal (send, receive) peer=skiff-default,
  ptrace (trace, read, tracedby, readby) peer=skiff-default,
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

Result<void> load_default() {
  if (is_loaded(kDefaultProfile)) return {};
  record_host_change({HostChange::Kind::apparmor_profile, std::string(kDefaultProfile)});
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

}  // namespace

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
  const bool unconfined = files::read_or_empty("/proc/self/attr/current").starts_with("unconfined");
  const Result<void> loaded =
      unconfined ? load_default()
                 : Error{Code::unavailable, "skiff itself is confined by AppArmor"};
  if (loaded) return std::string(kDefaultProfile);
  if (requested.empty()) return std::string();
  return loaded.error();
}

}  // namespace skiff::sys

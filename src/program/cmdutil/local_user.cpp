#include "skiff/program/cmdutil/local_user.hpp"

#include <unistd.h>

#include <cstdlib>
#include <vector>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::cmdutil {

std::optional<LocalUser> find_user(std::string_view passwd, uid_t uid) {
  constexpr std::size_t kFields = 7;  // name, password, uid, gid, comment, home, shell
  for (const std::string_view line : split(passwd, '\n')) {
    const std::vector<std::string_view> parts = split(line, ':');
    const std::vector<std::string> fields(parts.begin(), parts.end());
    if (fields.size() != kFields || fields[2] != fmt::to_string(uid)) continue;
    return LocalUser{uid, static_cast<gid_t>(std::atoi(fields[3].c_str())), fields[5], fields[0]};
  }
  return std::nullopt;
}

std::optional<LocalUser> sudo_user() {
  const char* uid = std::getenv("SUDO_UID");
  if (uid == nullptr || ::geteuid() != 0 || std::atoi(uid) <= 0) return std::nullopt;
  return user_by_id(static_cast<uid_t>(std::atoi(uid)));
}

std::optional<LocalUser> user_by_id(uid_t uid) {
  if (auto user = find_user(files::read_or_empty("/etc/passwd"), uid)) return user;
  // A static executable cannot load NSS modules itself.
  const auto entry = sys::run_program(
      sys::Program{.argv = {"/usr/bin/getent", "passwd", fmt::to_string(uid)}, .timeout = 10s});
  return entry ? find_user(entry->output, uid) : std::nullopt;
}

std::string getenv_or_empty(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string user_home() {
  const std::optional<LocalUser> user = sudo_user();
  if (user) return user->home;
  if (const std::string home = getenv_or_empty("HOME"); !home.empty()) return home;
  const std::optional<LocalUser> current = user_by_id(::geteuid());
  return current ? current->home : ".";
}

std::string userns_blocker() {
  struct Sysctl {
    const char* name;
    const char* file;
    const char* disabled_value;
    const char* enabled_value;
    const char* alternative = "";
  };
  constexpr Sysctl kSysctls[] = {
      {"kernel.apparmor_restrict_unprivileged_userns",
       "/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1", "0",
       "\nTo enable them for skiff only, install its AppArmor profile (skiff.apparmor)."},
      {"kernel.unprivileged_userns_clone", "/proc/sys/kernel/unprivileged_userns_clone", "0", "1"},
      {"user.max_user_namespaces", "/proc/sys/user/max_user_namespaces", "0", "10000"},
  };
  if (::geteuid() == 0) return "";
  for (const Sysctl& s : kSysctls) {
    if (trim(files::read_or_empty(s.file)) != s.disabled_value) continue;
    return std::string("unprivileged user namespaces are disabled (") + s.name + " is " +
           s.disabled_value + "). Use sudo, or enable them: sudo sysctl -w " + s.name + "=" +
           s.enabled_value + s.alternative;
  }
  return "";
}

}  // namespace skiff::cmdutil

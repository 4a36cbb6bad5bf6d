#include "images/host_session.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

// sudo drops these variables, which systemd sets at login.
void add_login_directories(HostSession& session) {
  const std::string runtime = fmt::format("/run/user/{}", session.uid);
  if (session.uid == 0 || !cmdutil::path_exists(runtime)) return;
  session.variables.try_emplace("XDG_RUNTIME_DIR", runtime);
  session.variables.try_emplace("DBUS_SESSION_BUS_ADDRESS", "unix:path=" + runtime + "/bus");
}

}  // namespace

std::string HostSession::variable(const std::string& name, const std::string& fallback) const {
  const auto found = variables.find(name);
  return found == variables.end() ? fallback : found->second;
}

std::string HostSession::podman_storage() const {
  return (uid == 0 ? "/var/lib" : variable("XDG_DATA_HOME", variable("HOME") + "/.local/share")) +
         "/containers/storage";
}

std::string HostSession::podman_config() const {
  return (uid == 0 ? "/etc" : variable("XDG_CONFIG_HOME", variable("HOME") + "/.config")) +
         "/containers";
}

bool HostSession::selects_podman() const {
  return variables.contains("CONTAINER_CONNECTION") || variables.contains("CONTAINER_HOST") ||
         variables.contains("CONTAINERS_STORAGE_CONF") || variables.contains("CONTAINERS_CONF");
}

std::vector<std::string> HostSession::environment() const {
  std::vector<std::string> out;
  for (const auto& [name, value] : variables) out.push_back(name + "=" + value);
  return out;
}

std::vector<HostSession> host_sessions(uid_t owner) {
  HostSession own{::geteuid(), {"/usr/bin/env"}, {}};
  for (char** entry = environ; *entry != nullptr; ++entry) {
    std::string_view value = *entry;
    const std::string name(next_token(value, '='));
    if (!value.empty()) own.variables.emplace(name, value);
  }
  if (!own.variables.contains("HOME")) own.variables["HOME"] = cmdutil::user_home();
  add_login_directories(own);
  const auto user = own.uid == 0 && owner != 0 ? cmdutil::user_by_id(owner) : std::nullopt;
  if (!user) return {own};
  // The user's files name the programs to run, so those must not run as root.
  HostSession theirs{owner,
                     {"setpriv", fmt::format("--reuid={}", owner),
                      fmt::format("--regid={}", user->gid), "--init-groups", "/usr/bin/env"},
                     own.variables};
  if (theirs.variable("XDG_RUNTIME_DIR") == "/run/user/0") {
    for (const char* name : {"XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS"})
      theirs.variables.erase(name);
  }
  theirs.variables["HOME"] = user->home;
  theirs.variables["USER"] = theirs.variables["LOGNAME"] = user->name;
  theirs.variables["PATH"] =
      fmt::format("{0}:{1}/.local/bin:{1}/bin", own.variable("PATH", "/usr/bin:/bin"), user->home);
  add_login_directories(theirs);
  for (const auto& [name, value] : own.variables) {  // programs inherit the supervisor's too
    if (!theirs.variables.contains(name)) theirs.launcher.push_back("--unset=" + name);
  }
  return {theirs, own};
}

}  // namespace skiff::localcluster

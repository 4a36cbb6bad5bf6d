#include "skiff/program/cmdutil/local_user.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>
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

std::optional<uid_t> peer_uid(const http::ConnectionInfo& c) {
  const auto endpoint = [](const std::string& address, std::uint16_t port) {
    if (in6_addr v6{}; ::inet_pton(AF_INET6, address.c_str(), &v6) == 1) {
      const auto& words = v6.s6_addr32;
      return fmt::format("{:08X}{:08X}{:08X}{:08X}:{:04X}", words[0], words[1], words[2], words[3],
                         port);
    }
    return fmt::format("{:08X}:{:04X}", ::inet_addr(address.c_str()), port);
  };
  const bool is_v6 = c.peer_address.find(':') != std::string::npos;
  const std::string mapped = is_v6 ? std::string() : fmt::format("{:016X}{:08X}", 0, htonl(0xffff));
  for (const auto& [path, prefix] :
       {std::pair("/proc/net/tcp", ""), {"/proc/net/tcp6", mapped.c_str()}}) {
    const std::string wanted = prefix + endpoint(c.peer_address, c.peer_port) + " " + prefix +
                               endpoint(c.local_address, c.local_port) + " ";
    std::ifstream table(path);
    for (std::string line; std::getline(table, line);) {
      if (line.find(": " + wanted) == std::string::npos) continue;
      const auto fields = split_nonempty(line, " ");
      // A closed socket has no inode, and is listed as root's. A half-closed one keeps its owner.
      if (fields.size() > 9 && fields[9] != "0") return parse_integer<uid_t>(fields[7]);
    }
  }
  return std::nullopt;
}

bool is_own_connection(const http::ConnectionInfo& connection) {
  const std::optional<uid_t> uid = peer_uid(connection);
  if (!uid) return false;
  if (*uid == 0) return peer_uid(connection) == uid;  // not closed while its line was written
  if (*uid == ::geteuid()) return true;
  const auto invoker = sudo_user();
  return invoker && *uid == invoker->uid;
}

}  // namespace skiff::cmdutil

#include "skiff/program/cmdutil/peer_uid.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <unistd.h>

#include <fstream>

#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::cmdutil {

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
    // Only established sockets (01): closed ones are listed as root's.
    const std::string wanted = prefix + endpoint(c.peer_address, c.peer_port) + " " + prefix +
                               endpoint(c.local_address, c.local_port) + " 01 ";
    std::ifstream table(path);
    for (std::string line; std::getline(table, line);) {
      if (line.find(": " + wanted) == std::string::npos) continue;
      const auto fields = split_nonempty(line, " ");
      if (fields.size() > 7) return parse_integer<uid_t>(fields[7]);
    }
  }
  return std::nullopt;
}

bool is_own_connection(const http::ConnectionInfo& connection) {
  const std::optional<uid_t> uid = peer_uid(connection);
  if (!uid) return false;
  if (*uid == 0 || *uid == ::geteuid()) return true;
  const auto invoker = sudo_user();
  return invoker && *uid == invoker->uid;
}

}  // namespace skiff::cmdutil

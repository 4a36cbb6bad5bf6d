#include "skiff/cli/peer_uid.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <fstream>

#include "skiff/base/text.hpp"

namespace skiff::cli {

std::optional<uid_t> peer_uid(const http::ConnectionInfo& c) {
  const auto endpoint = [](const std::string& address, std::uint16_t port) {
    return fmt::format("{:08X}:{:04X}", ::inet_addr(address.c_str()), port);
  };
  const std::string mapped = fmt::format("{:016X}{:08X}", 0, htonl(0xffff));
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

}  // namespace skiff::cli

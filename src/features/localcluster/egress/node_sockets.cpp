#include "egress/node_sockets.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <optional>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

// The target of the link /proc/PID/`name`, or "".
std::string process_link(pid_t pid, std::string_view name) {
  std::error_code ec;
  return std::filesystem::read_symlink(fmt::format("/proc/{}/{}", pid, name), ec);
}

std::string in_socket_table(const boost::asio::ip::tcp::endpoint& end) {
  return fmt::format("{:08X}:{:04X}", htonl(end.address().to_v4().to_uint()), end.port());
}

// The target of a descriptor's link to the socket with `ends`, in the network of `pid`.
std::optional<std::string> find_socket_link(pid_t pid, const std::string& ends) {
  constexpr std::size_t kInodeColumn = 9;
  std::ifstream table(fmt::format("/proc/{}/net/tcp", pid));
  for (std::string line; std::getline(table, line);) {
    if (line.find(ends) == std::string::npos) continue;
    const auto columns = split_nonempty<std::string>(line, " ");
    if (columns.size() > kInodeColumn) return fmt::format("socket:[{}]", columns[kInodeColumn]);
  }
  return std::nullopt;
}

bool has_descriptor(pid_t pid, const std::string& link) {
  return std::ranges::any_of(
      files::list_or_empty(fmt::format("/proc/{}/fd", pid)),
      [&](const std::string& number) { return process_link(pid, "fd/" + number) == link; });
}

}  // namespace

bool is_socket_of_node(const boost::asio::ip::tcp::endpoint& from,
                       const boost::asio::ip::tcp::endpoint& to) {
  const std::string ends = in_socket_table(from) + " " + in_socket_table(to);
  const std::vector<pid_t> processes = cluster_processes(::getpid());
  if (processes.size() < 2) return false;
  const pid_t namespace_init = processes[1];
  for (const pid_t machine : processes) {
    if (parent_process(machine) != namespace_init) continue;
    const std::optional<std::string> link = find_socket_link(machine, ends);
    if (!link) continue;
    // Each container has a mount namespace of its own.
    const std::string mounts = process_link(machine, "ns/mnt");
    return !mounts.empty() && std::ranges::any_of(processes, [&](pid_t pid) {
      return process_link(pid, "ns/mnt") == mounts && has_descriptor(pid, *link);
    });
  }
  return false;
}

}  // namespace skiff::localcluster

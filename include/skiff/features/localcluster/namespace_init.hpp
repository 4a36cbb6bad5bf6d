// The namespace init process of a local cluster (`skiff up`): PID 1 of new PID, mount and network
// namespaces, and of a user namespace when rootless. When it exits, everything inside ends and no
// mount, link or rule remains. Its bridge connects the machines, each of which runs one node in its
// own namespaces.
//
// Apart from root's HostLink, all external traffic passes through the supervisor, which stays
// outside. A socket remains in the network namespace where it was created, so the two processes
// pass sockets to each other.
//
//   outside                         | inside
//   127.0.0.1:6443  --> supervisor ---socket--> machine 1, the API and the node ports
//   the network     <-- supervisor <--socket--- TCP, UDP and pings of all machines and pods
//
// Because it forks, the process is a single-threaded loop of blocking calls.
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

inline constexpr const char* kBridge = "machines";
inline constexpr int kMaxMachines = 250;
// In the nodes' first IP family. Only for a supervisor and the processes that it forks; see
// cluster_network().
std::string machine_address(int number);
// Pods reach the ports of the host's loopback interface that the user allows under this name.
inline constexpr const char* kHostName = "host.skiff.internal";
inline constexpr const char* kHostAddress = "10.41.1.1";

// A message between supervisor and namespace init: fields, with optional file descriptors.
//
//   to init         socket KIND            request a socket in the inner network
//                   machine NUMBER NAME DIRECTORY GROUPS... "" ARGV...
//                                          start a machine; GROUPS are cgroup files to write "0" to
//                   route BALANCER MACHINE send a load balancer's traffic to a machine, by numbers
//                   stop NAME              kill a machine and its pods
//                   shutdown               shut all machines down gracefully
//   to supervisor   ready + descriptors    listeners for egress TCP, DNS over TCP and DNS over UDP,
//                                          the packet socket of syn_gate.hpp, and the UDP,
//                                          conntrack and ping sockets of datagram_egress.hpp; one
//                                          message for each of bridge_networks()
//                   socket KIND + descriptor, which is missing after a failure
//                   ended NAME             the machine has exited, or failed to start
//                   failed WHY             the namespace init could not start
struct InitMessage {
  std::vector<std::string> fields;
  std::vector<int> descriptors;
};
inline constexpr std::size_t kEgressSocketCount = 7;  // of "ready"
Result<void> send_init_message(int fd, const InitMessage& message);
// Fails with unavailable if a non-blocking socket has no message, and with canceled if the peer has
// exited.
Result<InitMessage> receive_init_message(int fd);

// The UID and GID mappings of the user namespace. Clusters started by root have none.
struct IdMappings {
  bool rootless = false;       // a user namespace is needed
  std::int64_t first_uid = 0;  // start of the /etc/subuid range mapped to UIDs 1 and up
  std::int64_t first_gid = 0;  // the same for /etc/subgid
  std::int64_t count = 0;      // 0: only the caller is mapped, as root
};
IdMappings find_id_mappings();
// For mappings without a range: what is missing, and the command that adds it. Blocks.
std::string subordinate_ids_remedy();

struct InitProcess {
  pid_t pid = 0;
  int control = -1;
};
// Forks the namespace init, which exits with its parent. The caller must be single-threaded.
Result<InitProcess> start_init(const IdMappings& mappings);

// Runs `function` in a child that is root in the user namespace, for example to access files owned
// by mapped UIDs, and returns its exit code. `namespaces` are CLONE_NEW* flags for further ones.
Result<int> run_as_namespace_root(const IdMappings& mappings, std::uint64_t namespaces,
                                  const std::function<int()>& function);

// Removes a directory that may contain files of pods' users, which exist only in the namespace.
Result<void> remove_cluster_files(const std::string& directory);

// Describes the sysctl that forbids unprivileged user namespaces, with a remedy; "" if none does.
std::string userns_blocker();

}  // namespace skiff::localcluster

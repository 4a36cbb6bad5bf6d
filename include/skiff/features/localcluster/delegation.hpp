// cgroup v2 delegation, which gives a rootless cluster resource limits and metrics
// (Documentation/admin-guide/cgroup-v2.rst, "Delegation"). All functions block.
#pragma once

#include <string>
#include <vector>

namespace skiff::localcluster {

// A command prefix that makes the user's systemd instance run a program in a scope of its own, with
// the scope's cgroup delegated to it. The program keeps the PID of the command.
struct DelegatedScope {
  std::vector<std::string> command;
  std::vector<std::string> environment;  // what the command needs, as NAME=VALUE
  std::vector<std::string> controllers;  // those available in the scope
};
// Tries to create such a scope. Returns an empty one for root, without cgroups v2 or a systemd user
// instance, and if the memory controller is not delegated.
DelegatedScope find_delegated_scope();

// Returns a warning about the limits that rootless pods would not get in `scope`, or "".
std::string unenforced_limits(const DelegatedScope& scope);

// Returns true if this process may manage its cgroup, which has the memory controller and no other
// process.
bool has_delegated_cgroup();

}  // namespace skiff::localcluster

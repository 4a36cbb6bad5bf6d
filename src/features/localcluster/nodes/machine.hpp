// One node of a local cluster: a process that emulates a machine as PID 1 of its own namespaces and
// runs skiff in them.
#pragma once

#include <string>
#include <vector>

namespace skiff::localcluster {

struct MachineStart {
  int number = 1;
  std::string name;
  std::string directory;                  // of the cluster
  std::vector<std::string> cgroup_files;  // cgroup files to join, by writing "0" to each
  std::vector<std::string> command;       // argv of the node's skiff
};

// Sets up mounts, host name and eth0, which must exist, then runs the command and starts it again
// should it crash. Returns 0 after a clean exit or a shutdown, and 1 if the command fails to start.
// SIGTERM starts a graceful node shutdown.
int run_machine(const MachineStart& start);

}  // namespace skiff::localcluster

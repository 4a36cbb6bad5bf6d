// The cluster health summary that `skiff status` prints with its server table.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/features/diagnostics/measurement.hpp"
#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

struct Health {
  std::string nodes;  // "3 nodes, 2 ready"
  std::string pods;   // "12 pods: 11 running, 1 pending"
  struct Warning {
    std::string what;
    std::string advice;     // a command, or what to do
    std::string node = "";  // if it is about one
    std::optional<CrashLog> crash = {};

    void json_fields(api::JsonFields& f) {
      f("what", what);
      f("advice", advice);
      if (crash) f.omit_empty("log", crash->lines);
    }
  };
  std::vector<Warning> warnings;  // at most kMaxWarnings; the rest is counted in the last
  // The measurements that are unknown or were skipped. With an unknown one, the cluster is not
  // known to be healthy.
  std::vector<Measurement> unmeasured;
  // A port of a local cluster that has another number on the host.
  struct MovedPort {
    std::string port;     // "TCP/30080"
    std::string address;  // "127.0.0.1:30081"
    std::string target;   // "default/web:80"
  };
  std::vector<MovedPort> moved_ports;
};
inline constexpr std::size_t kMaxWarnings = 20;

// The warnings about servers and nodes, which the dashboard shows too. Either may be empty.
std::vector<Health::Warning> machine_warnings(const cmdutil::ClusterStatus& server,
                                              const api::Value& nodes);

// Adds `flags`, which select a cluster, to the commands in `advice`.
std::string with_cluster_flags(std::string advice, const std::string& flags);

// Computes the health from the server's status (/skiff/v1/status), the object lists and the
// results of measure_nodes() and check_entry_points(). Pure.
Health cluster_health(const cmdutil::ClusterStatus& server, const api::Value& nodes,
                      const Workloads& workloads, const std::vector<Measurement>& measurements = {},
                      const std::vector<WorkloadProblem>& traffic = {});

}  // namespace skiff::diagnostics

// The entry points of the feature's commands, and what they share.
#pragma once

#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::diagnostics {

Result<int> check_main(cmdutil::CommandLine& line);
Result<int> check_network_main(cmdutil::CommandLine& line);
// `skiff check security`: runs the CIS Kubernetes Benchmark checks on the server of `data_dir`.
Result<int> check_security(const std::string& data_dir, bool json);
Result<int> status_main(cmdutil::CommandLine& line);
Result<int> support_main(cmdutil::CommandLine& line);
Result<int> why_main(cmdutil::CommandLine& line);

// The flag --probe-timeout of `skiff status` and `skiff check network`.
inline const Duration& add_probe_timeout_flag(cmdutil::Flags& flags) {
  return flags.value<Duration>(
      "probe-timeout", agent::kDefaultProbeTimeout, "DURATION",
      "how long a test pod waits for an answer, from 1s to 30s (default {})",
      cmdutil::Between<Duration>{1s, agent::kMaxProbeTimeout});
}

}  // namespace skiff::diagnostics

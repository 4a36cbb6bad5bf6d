// The flag --probe-timeout of `skiff status` and `skiff check network`.
#pragma once

#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::diagnostics {

inline const Duration& add_probe_timeout_flag(cmdutil::Flags& flags) {
  return flags.value<Duration>(
      "probe-timeout", agent::kDefaultProbeTimeout, "DURATION",
      "how long a test pod waits for an answer, from 1s to 30s (default {})",
      cmdutil::Between<Duration>{1s, agent::kMaxProbeTimeout});
}

}  // namespace skiff::diagnostics

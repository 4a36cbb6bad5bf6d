// The flag --probe-timeout of `skiff status` and `skiff check network`.
#pragma once

#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::diagnostics {

class ProbeTimeoutFlag {
 public:
  void add_to(cmdutil::Flags& flags) {
    flags.add("probe-timeout", &text_, "DURATION",
              "how long a test pod waits for an answer, from 1s to 30s (default 5s)");
  }

  Result<std::chrono::milliseconds> value() const {
    if (text_.empty()) return agent::kDefaultProbeTimeout;
    const Result<Duration> parsed = daemon::parse_duration_flag(text_);
    if (!parsed || *parsed < 1s || *parsed > agent::kMaxProbeTimeout) {
      return bad_request("--probe-timeout " + text_ + ": expected a duration from 1s to 30s");
    }
    return std::chrono::duration_cast<std::chrono::milliseconds>(*parsed);
  }

 private:
  std::string text_;
};

}  // namespace skiff::diagnostics

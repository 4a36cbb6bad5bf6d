// The flag --probe-timeout of `skiff status` and `skiff check network`.
#pragma once

#include "skiff/agent/probes.hpp"
#include "skiff/cli/flags.hpp"
#include "skiff/process/options.hpp"

namespace skiff::diagnostics {

class ProbeTimeoutFlag {
 public:
  void add_to(cli::Flags& flags) {
    flags.add("probe-timeout", &text_, "DURATION",
              "how long a test pod waits for an answer, from 1s to 30s (default 5s)");
  }

  Result<std::chrono::milliseconds> value() const {
    if (text_.empty()) return agent::kDefaultProbeTimeout;
    const Result<Duration> parsed = process::parse_duration_flag(text_);
    if (!parsed || *parsed < 1s || *parsed > agent::kMaxProbeTimeout) {
      return bad_request("--probe-timeout " + text_ + ": expected a duration from 1s to 30s");
    }
    return std::chrono::duration_cast<std::chrono::milliseconds>(*parsed);
  }

 private:
  std::string text_;
};

}  // namespace skiff::diagnostics

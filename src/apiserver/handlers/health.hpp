// The health endpoints: /healthz, /livez and /readyz.
#pragma once

#include "request_context.hpp"

namespace skiff::apiserver {

class HealthHandler {
 public:
  HealthHandler(const store::Store& store, const std::vector<HealthCheck>& checks)
      : store_(store), checks_(checks) {}

  // `kind` is "healthz", "livez" or "readyz".
  http::Response serve(const Context& c, std::string_view kind) const;
  // /metrics/slis: the result of each check, in the Prometheus text format.
  std::string slis() const;
  void set_ready(bool ready) noexcept { ready_ = ready; }

 private:
  std::vector<std::pair<std::string, Result<void>>> run_checks(std::string_view kind) const;

  const store::Store& store_;
  const std::vector<HealthCheck>& checks_;
  bool ready_ = false;
};

}  // namespace skiff::apiserver

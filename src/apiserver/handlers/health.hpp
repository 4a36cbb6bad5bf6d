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
  void set_ready(bool ready) noexcept { ready_ = ready; }

 private:
  const store::Store& store_;
  const std::vector<HealthCheck>& checks_;
  bool ready_ = false;
};

}  // namespace skiff::apiserver

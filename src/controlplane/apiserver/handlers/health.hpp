// The health endpoints: /healthz, /livez and /readyz.
#pragma once

#include "request/context.hpp"
#include "skiff/lib/base/mutex.hpp"

namespace skiff::apiserver {

class HealthHandler {
 public:
  HealthHandler(Env env, store::Store& store, const std::vector<HealthCheck>& checks)
      : clock_(env.clock), store_(store), checks_(checks), reading_(env.executor) {}

  // `endpoint` is "healthz", "livez" or "readyz".
  Task<http::Response> serve(const Context* c, std::string_view endpoint);
  // /metrics/slis: the result of each check, in the Prometheus text format.
  Task<std::string> slis();
  void set_ready(bool ready) noexcept { ready_ = ready; }

 private:
  Task<void> read_store();
  std::vector<std::pair<std::string, Result<void>>> run_checks(std::string_view endpoint) const;

  Clock* clock_;
  store::Store& store_;
  const std::vector<HealthCheck>& checks_;
  bool ready_ = false;
  std::uint64_t reads_ = 0;  // completed
  Result<void> last_read_;
  Mutex reading_;
};

}  // namespace skiff::apiserver

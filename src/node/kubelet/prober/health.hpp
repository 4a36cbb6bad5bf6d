// Probe types and results.
#pragma once

#include <cstdint>
#include <optional>

namespace skiff::kubelet {

enum class ProbeType : std::uint8_t { startup, liveness, readiness };

// The probe results of one running container.
struct Health {
  bool started = false;  // no startup probe, or it succeeded
  bool ready = false;    // started, and no readiness probe or its last result was success
  // The startup or liveness probe that reached its failureThreshold: the container must be killed.
  std::optional<ProbeType> failed_probe;
  bool operator==(const Health&) const = default;
};

}  // namespace skiff::kubelet

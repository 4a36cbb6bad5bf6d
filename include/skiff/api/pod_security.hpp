// The three levels of the Pod Security Standards, for every Kubernetes version since 1.0. Sources:
// kubernetes.io, "Pod Security Standards" and "Pod Security Admission"; KEP-2579. Pure, thread-safe
// functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/api/value.hpp"

// Declared only, because most of the program includes this header through the registry.
// clang-format off
namespace skiff::api::corev1 { struct PodSpec; }
namespace skiff::api::metav1 { struct ObjectMeta; }
// clang-format on

namespace skiff::api::pod_security {

enum class Level : std::uint8_t { privileged, baseline, restricted };

constexpr int kLatest = 1 << 20;

struct Policy {
  Level level = Level::privileged;
  int minor = kLatest;  // policy version: the x of Kubernetes 1.x

  bool operator==(const Policy&) const = default;
};

std::string to_string(const Policy& policy);  // "restricted:latest"

// Whether Kubernetes 1.`minor` considers a sysctl safe: namespaced and without effect on other
// pods. `name` is separated by dots.
bool is_safe_sysctl(std::string_view name, int minor = kLatest);

struct Violation {
  std::string reason;
  std::string detail;  // the offending containers and values
};

// Returns a pod's policy violations in upstream's order. `metadata` and `spec` must be decoded.
std::vector<Violation> violations(const Policy& policy, metav1::ObjectMeta metadata,
                                  corev1::PodSpec spec);

// "REASON (DETAIL), REASON (DETAIL)", or the reasons alone.
std::string describe(const std::vector<Violation>& found, bool details = true);

// The policies set by a namespace's pod-security.kubernetes.io/* labels.
struct Policies {
  Policy enforce;
  Policy audit;
  Policy warn;  // by default at least as strict as `enforce`
};

// Invalid labels are added to `errors` (may be null), and the strictest level is then enforced.
// `defaults` apply where a label is absent.
Policies policies_of(const Value& labels, FieldErrors* errors = nullptr,
                     const Policies& defaults = {});

}  // namespace skiff::api::pod_security

// Runs the enabled admission plugins in order (upstream: admission.chainAdmissionHandler).
#pragma once

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {

inline bool is_for_binding(const AdmissionRequest& request) {
  return request.target->subresource == "binding" || request.resource->is("", "bindings");
}

// False for the creation of a Binding, Eviction or TokenRequest.
inline bool creates_object(const AdmissionRequest& request) {
  return request.operation == Operation::create && request.target->subresource.empty() &&
         !is_for_binding(request);
}

// How far one attempt of a write has come in the validating phase.
struct ValidationProgress {
  std::uint16_t next = 0;   // index of the plugin
  bool with_hooks = false;  // dynamic admission takes part
  bool only_hooks = false;  // skips validate(): a no-op, a bootstrap write or a connection
  bool unchanged = false;   // a no-op: the plugins with validates_unchanged() run all the same
  bool suspended = false;   // plugin `next` needs validate_async()
};

class AdmissionChain {
 public:
  // Keeps the enabled ones of `entries`, ordered by position.
  void assign(std::vector<PluginEntry> entries, const AdmissionSettings& settings);
  const std::vector<std::shared_ptr<AdmissionPlugin>>& plugins() const { return plugins_; }

  Result<void> mutate(const AdmissionRequest& request) const;
  Result<void> renew(const AdmissionRequest& request) const;
  // Runs only NodeRestriction, if it is enabled. Success does not admit the write.
  Result<void> restrict_node(const AdmissionRequest& request) const;
  bool has_hooks(Operation operation, const Target& target) const;
  // Between two rounds of hooks, `reinvoke` repeats mutate(); it may be empty.
  Task<Result<void>> call_mutating_hooks(const AdmissionRequest* request,
                                         std::function<Result<void>()> reinvoke) const;

  // Stops at the first plugin that has to suspend. The write is admitted only after
  // resume_validation() then.
  Result<void> validate(const AdmissionRequest& request, ValidationProgress& progress) const;
  Task<Result<void>> resume_validation(const AdmissionRequest* request,
                                       ValidationProgress* progress) const;

 private:
  std::vector<std::shared_ptr<AdmissionPlugin>> plugins_;
  AdmissionPlugin* node_restriction_ = nullptr;  // one of `plugins_`
};

// The chain leaves out a plugin that the current Kubernetes release lacks.
bool is_in_current_release(Plugin plugin);

}  // namespace skiff::registry

#include "core/admission_chain.hpp"

#include <algorithm>

namespace skiff::registry {

bool AdmissionPlugin::needs_preparation(const Registry::Write&, const WriteContext&) {
  return false;
}
Task<Result<void>> AdmissionPlugin::prepare(const Registry::Write*, WriteContext*) {
  co_return Result<void>();
}
bool AdmissionPlugin::handles(const api::Resource&) const { return true; }
Result<void> AdmissionPlugin::mutate(const AdmissionRequest&) { return {}; }
Result<AdmissionPlugin::Verdict> AdmissionPlugin::validate(const AdmissionRequest&) {
  return Verdict::admitted;
}
Result<void> AdmissionPlugin::renew(const AdmissionRequest&) { return {}; }
bool AdmissionPlugin::has_hooks(Operation, const Target&) { return false; }
Task<Result<void>> AdmissionPlugin::mutate_async(const AdmissionRequest*, ReinvocationState*) {
  co_return Result<void>();
}
Task<Result<void>> AdmissionPlugin::validate_async(const AdmissionRequest*) {
  co_return Result<void>();
}

void AdmissionChain::assign(std::vector<PluginEntry> entries, const AdmissionSettings& settings) {
  std::ranges::stable_sort(entries, {}, &PluginEntry::position);
  plugins_.clear();
  node_restriction_ = nullptr;
  for (PluginEntry& entry : entries) {
    if (!settings.has(entry.position) || !is_in_current_release(entry.position)) continue;
    if (entry.position == Plugin::node_restriction) node_restriction_ = entry.plugin.get();
    plugins_.push_back(std::move(entry.plugin));
  }
}

Result<void> AdmissionChain::restrict_node(const AdmissionRequest& request) const {
  if (!node_restriction_) return {};
  const auto verdict = node_restriction_->validate(request);
  return verdict ? Result<void>() : verdict.error();
}

Result<void> AdmissionChain::mutate(const AdmissionRequest& request) const {
  for (const auto& plugin : plugins_) {
    if (plugin->handles(*request.resource)) SKIFF_CHECK(plugin->mutate(request));
  }
  return {};
}

Result<void> AdmissionChain::renew(const AdmissionRequest& request) const {
  for (const auto& plugin : plugins_) {
    if (plugin->handles(*request.resource)) SKIFF_CHECK(plugin->renew(request));
  }
  return {};
}

bool AdmissionChain::has_hooks(Operation operation, const Target& target) const {
  return std::ranges::any_of(plugins_,
                             [&](const auto& p) { return p->has_hooks(operation, target); });
}

Task<Result<void>> AdmissionChain::call_mutating_hooks(
    const AdmissionRequest* request, std::function<Result<void>()> reinvoke) const {
  for (ReinvocationState rounds;;) {
    for (const auto& plugin : plugins_) {
      if (!plugin->has_hooks(request->operation, *request->target)) continue;
      SKIFF_CO_CHECK(co_await plugin->mutate_async(request, &rounds));
    }
    if (!rounds.next()) co_return Result<void>();
    if (!reinvoke) continue;
    const Value before = *request->object;
    SKIFF_CO_CHECK(reinvoke());
    if (*request->object != before) rounds.record_change();
  }
}

Result<void> AdmissionChain::validate(const AdmissionRequest& request,
                                      ValidationProgress& progress) const {
  using Verdict = AdmissionPlugin::Verdict;
  for (; progress.next < plugins_.size(); ++progress.next) {
    AdmissionPlugin& plugin = *plugins_[progress.next];
    Verdict verdict = Verdict::admitted;
    const bool runs = !progress.only_hooks || (progress.unchanged && plugin.validates_unchanged());
    if (runs && plugin.handles(*request.resource)) {
      SKIFF_TRY(verdict, plugin.validate(request));
    }
    progress.suspended =
        verdict == Verdict::pending ||
        (progress.with_hooks && plugin.has_hooks(request.operation, *request.target));
    if (progress.suspended) break;
  }
  return {};
}

Task<Result<void>> AdmissionChain::resume_validation(const AdmissionRequest* request,
                                                     ValidationProgress* progress) const {
  while (std::exchange(progress->suspended, false)) {
    AdmissionPlugin& plugin = *plugins_.at(progress->next++);
    SKIFF_CO_CHECK(co_await plugin.validate_async(request));
    SKIFF_CO_CHECK(validate(*request, *progress));
  }
  co_return Result<void>();
}

}  // namespace skiff::registry

// The built-in scheduler plugins by name.

#include "plugins/plugins.hpp"
#include "plugins/storage.hpp"
#include "plugins/volumes.hpp"

namespace skiff::scheduler::plugins {
namespace {

using api::Value;

template <class T>
Result<PluginPtr> plain(const Value& /*args*/, const Storage* /*storage*/) {
  return PluginPtr(std::make_unique<T>());
}

template <class T, class Args>
Result<PluginPtr> with_args(const Value& args, const Storage* /*storage*/) {
  SKIFF_TRY(Args parsed, Args::parse(args));
  return PluginPtr(std::make_unique<T>(std::move(parsed)));
}

template <class T>
Result<PluginPtr> with_storage(const Value& /*args*/, const Storage* storage) {
  return storage != nullptr ? PluginPtr(std::make_unique<T>(*storage)) : PluginPtr();
}

// Placeholder for behavior built into the scheduler, so that a profile can disable it.
Result<PluginPtr> built_into_scheduler(const Value& /*args*/, const Storage* /*storage*/) {
  return PluginPtr();
}

struct BuiltIn {
  std::string_view name;
  Result<PluginPtr> (*make)(const Value& args, const Storage* storage);
  std::int64_t weight = 1;
};

constexpr BuiltIn kBuiltIn[] = {
    {"SchedulingGates", plain<SchedulingGates>},
    {"PrioritySort", built_into_scheduler},
    {"NodeUnschedulable", plain<NodeUnschedulable>},
    {"NodeName", built_into_scheduler},  // a pod that names its node is never queued
    {"TaintToleration", plain<TaintToleration>, 3},
    {"NodeAffinity", with_args<NodeAffinity, NodeAffinityArgs>, 2},
    {"NodePorts", plain<NodePorts>},
    {"NodeResourcesFit", with_args<NodeResourcesFit, NodeResourcesFitArgs>},
    {"VolumeRestrictions", with_storage<VolumeRestrictions>},
    {"NodeVolumeLimits", with_storage<NodeVolumeLimits>},
    {"VolumeBinding", with_storage<VolumeBinding>},
    {"VolumeZone", with_storage<VolumeZone>},
    {"PodTopologySpread", with_args<PodTopologySpread, PodTopologySpreadArgs>, 2},
    {"InterPodAffinity", with_args<InterPodAffinity, InterPodAffinityArgs>, 2},
    // Only validates the args. The scheduler registers its own factory, which has the DRA state.
    {"DynamicResources",
     [](const Value& args, const Storage*) -> Result<PluginPtr> {
       SKIFF_CHECK(DynamicResourcesArgs::parse(args));
       return PluginPtr();
     },
     2},
    {"DefaultPreemption", built_into_scheduler},
    {"NodeResourcesBalancedAllocation",
     with_args<NodeResourcesBalancedAllocation, NodeResourcesBalancedAllocationArgs>},
    {"ImageLocality", plain<ImageLocality>},
    {"DefaultBinder", built_into_scheduler},
    {"NodeDeclaredFeatures", plain<NodeDeclaredFeatures>},
};

}  // namespace

std::vector<PluginRef> defaults() {
  std::vector<PluginRef> out;
  for (const BuiltIn& plugin : kBuiltIn) out.push_back({std::string(plugin.name), plugin.weight});
  return out;
}

Result<PluginPtr> make(const std::string& name, const Value& args, const Storage* storage) {
  for (const BuiltIn& built_in : kBuiltIn) {
    if (built_in.name == name) return built_in.make(args, storage);
  }
  return Error{Code::bad_request, "unknown plugin"};
}

}  // namespace skiff::scheduler::plugins

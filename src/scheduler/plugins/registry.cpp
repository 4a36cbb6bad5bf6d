// The built-in scheduler plugins by name.
#include "plugins/dynamic_resources.hpp"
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

template <class T>
Result<PluginPtr> with_args(const Value& args, const Storage* /*storage*/) {
  return T::make(args);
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
};

constexpr BuiltIn kBuiltIn[] = {
    {"SchedulingGates", plain<SchedulingGates>},
    {"PrioritySort", built_into_scheduler},
    {"NodeUnschedulable", plain<NodeUnschedulable>},
    {"NodeName", plain<NodeName>},
    {"TaintToleration", plain<TaintToleration>},
    {"NodeAffinity",
     [](const Value& args, const Storage*) -> Result<PluginPtr> {
       return PluginPtr(std::make_unique<NodeAffinity>(args["addedAffinity"]));
     }},
    {"NodePorts", plain<NodePorts>},
    {"NodeResourcesFit", with_args<NodeResourcesFit>},
    {"VolumeRestrictions", with_storage<VolumeRestrictions>},
    {"NodeVolumeLimits", with_storage<NodeVolumeLimits>},
    {"VolumeBinding", with_storage<VolumeBinding>},
    {"VolumeZone", with_storage<VolumeZone>},
    {"PodTopologySpread", with_args<PodTopologySpread>},
    {"InterPodAffinity", with_args<InterPodAffinity>},
    // The scheduler makes it itself, with the devices it knows: here only its args are looked at.
    {"DynamicResources",
     [](const Value& args, const Storage*) -> Result<PluginPtr> {
       SKIFF_CHECK(DynamicResources::binding_timeout(args));
       return PluginPtr();
     }},
    {"DefaultPreemption", built_into_scheduler},
    {"NodeResourcesBalancedAllocation",
     [](const Value& args, const Storage*) -> Result<PluginPtr> {
       return PluginPtr(std::make_unique<NodeResourcesBalancedAllocation>(args["resources"]));
     }},
    {"ImageLocality", plain<ImageLocality>},
    {"DefaultBinder", built_into_scheduler},
};

}  // namespace

Result<PluginPtr> make(const std::string& name, const Value& args, const Storage* storage) {
  for (const BuiltIn& built_in : kBuiltIn) {
    if (built_in.name == name) return built_in.make(args, storage);
  }
  return Error{Code::bad_request, "unknown plugin"};
}

}  // namespace skiff::scheduler::plugins

// Bootstrap objects for API aggregation ("Configure the Aggregation Layer").
#include "bootstrap/bootstrap.hpp"
#include "skiff/api/group_priority.hpp"

namespace skiff::registry {
namespace {

// Removing this label makes manual changes to a built-in APIService permanent.
constexpr const char* kManaged = "kube-aggregator.kubernetes.io/automanaged";

Value api_service(const api::GroupPriority& p) {
  Value spec = Value::object();
  if (!p.group.empty()) spec.set("group", p.group);
  spec.set("version", p.version);
  spec.set("groupPriorityMinimum", p.group_priority);
  spec.set("versionPriority", p.version_priority);
  Value metadata = Value::object({{"name", std::string(p.version) + "." + std::string(p.group)},
                                  {"labels", Value::object({{kManaged, "onstart"}})}});
  Value doc = Value::object({{"kind", "APIService"}, {"apiVersion", "apiregistration.k8s.io/v1"}});
  doc.set("metadata", std::move(metadata));
  doc.set("spec", std::move(spec));
  return doc;
}

}  // namespace

std::vector<Value> outdated_api_services(const Core& core) {
  std::vector<Value> out;
  for (const api::GroupPriority& p : api::built_in_priorities()) {
    Value wanted = api_service(p);
    const std::string& name = wanted["metadata"]["name"].as_string();
    const ItemPtr item = core.find("apiregistration.k8s.io", "apiservices", "", name);
    if (!item) {
      out.push_back(std::move(wanted));
      continue;
    }
    Value present = object_of(item)->root();
    const bool ours = present["metadata"]["labels"].has(kManaged);
    if (!ours || present["spec"] == wanted["spec"]) continue;
    present.set("spec", wanted["spec"]);
    out.push_back(std::move(present));
  }
  return out;
}

}  // namespace skiff::registry

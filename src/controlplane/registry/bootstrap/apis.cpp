// Bootstrap objects for API aggregation ("Configure the Aggregation Layer").
#include "bootstrap/bootstrap.hpp"
#include "skiff/api/editors/apiregistration.hpp"
#include "skiff/api/group_priority.hpp"

namespace skiff::registry {
namespace {

// Removing this label makes manual changes to a built-in APIService permanent.
constexpr const char* kManaged = "kube-aggregator.kubernetes.io/automanaged";

using api::apiregistrationv1::APIService;

api::Document<APIService> api_service(const api::GroupPriority& p) {
  api::Document<APIService> doc;
  doc.edit()
      .metadata()
      .set_name(std::string(p.version) + "." + std::string(p.group))
      .labels()
      .set(kManaged, "onstart");
  doc.edit()
      .spec()
      .set_group(api::omit_empty(std::string(p.group)))
      .set_version(p.version)
      .set_group_priority_minimum(p.group_priority)
      .set_version_priority(p.version_priority);
  return doc;
}

}  // namespace

std::vector<Value> outdated_api_services(const Core& core) {
  std::vector<Value> out;
  for (const api::GroupPriority& p : api::built_in_priorities()) {
    api::Document<APIService> wanted = api_service(p);
    const ItemPtr item = core.find("apiregistration.k8s.io", "apiservices", "", wanted->name());
    if (!item) {
      out.push_back(std::move(wanted).release());
      continue;
    }
    api::Document<APIService> present(object_of(item)->root());
    if (!present->labels().contains(kManaged) || present->spec() == wanted->spec()) continue;
    present.edit().set_spec(wanted->spec());
    out.push_back(std::move(present).release());
  }
  return out;
}

}  // namespace skiff::registry

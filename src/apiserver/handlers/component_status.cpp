#include "handlers/component_status.hpp"

#include "handlers/encoding.hpp"

namespace skiff::apiserver {

using api::Value;

Result<http::Response> component_statuses(Context& c, store::Revision revision, WallTime now) {
  c.warnings.emplace_back("v1 ComponentStatus is deprecated in v1.19+");
  registry::Listing listing;
  listing.revision = revision;
  for (const std::string_view name : {"controller-manager", "etcd-0", "scheduler"}) {
    if (!c.info.name.empty() && c.info.name != name) continue;
    Value doc = Value::object({{"kind", "ComponentStatus"}, {"apiVersion", "v1"}});
    doc.set("metadata", Value::object({{"name", name}, {"creationTimestamp", nullptr}}));
    Value healthy = Value::object({{"type", "Healthy"}, {"status", "True"}, {"message", "ok"}});
    doc.set("conditions", Value::array({std::move(healthy)}));
    auto item = std::make_shared<store::Item>();
    item->value = api::to_json(doc);
    listing.items.push_back(std::move(item));
  }
  return computed_response(c, listing, now);
}

}  // namespace skiff::apiserver

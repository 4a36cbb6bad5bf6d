#include "handlers/component_status.hpp"

#include "handlers/encoding.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::apiserver {

Result<http::Response> component_statuses(Context& c, store::Revision revision, WallTime now) {
  c.warnings.emplace_back("v1 ComponentStatus is deprecated in v1.19+");
  registry::Listing listing;
  listing.revision = revision;
  for (const std::string_view name : {"controller-manager", "etcd-0", "scheduler"}) {
    if (!c.info.name.empty() && c.info.name != name) continue;
    api::Document<api::corev1::ComponentStatus> doc;
    doc.edit().metadata().set_name(name);
    doc.edit().conditions().add().set_type("Healthy").set_status("True").set_message("ok");
    auto item = std::make_shared<store::Item>();
    item->value = api::to_json(doc.json());
    listing.items.push_back(std::move(item));
  }
  return computed_response(c, listing, now);
}

}  // namespace skiff::apiserver

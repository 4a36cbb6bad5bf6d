#include "handlers/metrics_api.hpp"

#include "handlers/encoding.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::apiserver {

Task<Result<http::Response>> MetricsApiHandler::serve(Context* c) {
  SKIFF_CO_TRY(const api::LabelSelector selector,
               api::LabelSelector::parse(c->request.query.get("labelSelector")));
  SKIFF_CO_TRY(const api::FieldSelector fields,
               api::FieldSelector::parse(c->request.query.get("fieldSelector")));
  std::vector<api::Value> found;
  if (!c->resource->namespaced) {
    found = co_await usage_.list_node_metrics(c->info.name);
  } else {
    found = co_await usage_.list_pod_metrics(c->info.ns, c->info.name);
  }
  registry::Listing listing;
  listing.revision = store_.revision();
  for (const api::Value& document : found) {
    if (!selector.matches(api::object_meta(document).labels().json()) || !fields.matches(document))
      continue;
    auto item = std::make_shared<store::Item>();
    item->value = api::to_json(document);
    listing.items.push_back(std::move(item));
  }
  co_return computed_response(*c, listing, env_.clock->wall());
}

}  // namespace skiff::apiserver

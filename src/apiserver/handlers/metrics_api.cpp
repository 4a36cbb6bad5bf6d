// Serves the Metrics API (metrics.k8s.io) for `kubectl top` and HorizontalPodAutoscalers.
#include "request_handler.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::apiserver {

Task<Result<http::Response>> RequestHandler::usage(Context* c) {
  SKIFF_CO_TRY(const api::LabelSelector selector,
               api::LabelSelector::parse(c->request.query.get("labelSelector")));
  SKIFF_CO_TRY(const api::FieldSelector fields,
               api::FieldSelector::parse(c->request.query.get("fieldSelector")));
  std::string ns = c->info.ns;
  std::string name = c->info.name;
  const bool nodes = !c->resource->namespaced;
  std::vector<api::Value> found;
  if (nodes) {
    found = co_await usage_.of_nodes(std::move(name));
  } else {
    found = co_await usage_.of_pods(std::move(ns), std::move(name));
  }
  registry::Listing listing;
  listing.revision = registry_.store().revision();
  for (const api::Value& document : found) {
    if (!selector.matches(document["metadata"]["labels"]) || !fields.matches(document)) continue;
    auto item = std::make_shared<store::Item>();
    item->value = api::to_json(document);
    listing.items.push_back(std::move(item));
  }
  SKIFF_CO_TRY(const ResponseFormat p, response_format(*c));
  http::Buffers body;
  if (c->info.name.empty()) {
    SKIFF_CO_TRY(body, present(p, listing));
  } else if (listing.items.empty()) {
    co_return registry::not_found_error(*c->resource, c->info.name);
  } else {
    SKIFF_CO_TRY(body, present(p, listing.items.front()));
  }
  co_return http::Response::make(200, p.form.content_type(), std::move(body));
}

}  // namespace skiff::apiserver

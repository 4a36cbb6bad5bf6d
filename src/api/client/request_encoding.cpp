#include "skiff/api/client/request_encoding.hpp"

#include "skiff/api/editors/meta.hpp"

namespace skiff::client {
namespace {

void add_if(http::Query& query, const char* key, const std::string& value) {
  if (!value.empty()) query.add(key, value);
}

}  // namespace

http::Query query_of(const ListOptions& options) {
  http::Query query;
  add_if(query, "labelSelector", options.label_selector);
  add_if(query, "fieldSelector", options.field_selector);
  add_if(query, "resourceVersion", options.resource_version);
  add_if(query, "resourceVersionMatch", options.resource_version_match);
  add_if(query, "continue", options.continue_token);
  if (options.limit > 0) query.add("limit", fmt::to_string(options.limit));
  return query;
}

http::Query query_of(const WriteOptions& options) {
  http::Query query;
  if (options.dry_run) query.add("dryRun", "All");
  add_if(query, "fieldManager", options.field_manager);
  if (options.force) query.add("force", "true");
  return query;
}

std::string_view media_type(api::PatchType type) {
  switch (type) {
    case api::PatchType::json:
      return "application/json-patch+json";
    case api::PatchType::merge:
      return "application/merge-patch+json";
    case api::PatchType::strategic:
      return "application/strategic-merge-patch+json";
    case api::PatchType::apply:
      return "application/apply-patch+yaml";
  }
  return "application/json";
}

List list_from_document(Value document) {
  List out;
  const api::metav1::PartialObjectMetadataList list(document);
  out.resource_version = list.metadata().resource_version();
  out.continue_token = list.metadata().continue_();
  out.remaining = list.metadata().remaining_item_count();
  std::string kind = list.kind();
  if (kind.ends_with("List")) kind.resize(kind.size() - 4);
  for (const auto entry :
       api::edit<api::metav1::PartialObjectMetadataList>(document).items().items()) {
    if (entry.view().api_version().empty()) entry.set_api_version(list.api_version());
    if (entry.view().kind().empty()) entry.set_kind(kind);
    out.items.push_back(api::Object::make(entry.json()));
  }
  return out;
}

}  // namespace skiff::client

#include "storage/corrupt_record.hpp"

#include <set>

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/log.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

// Parses members into `doc` until one is malformed or repeated.
void parse_intact_members(std::string_view json, api::Value& doc) {
  std::set<std::string> seen;
  scan::members(json, [&](std::string_view raw_name, std::string_view raw_value) {
    const auto name = api::parse_stored_json(raw_name);
    auto value = api::parse_stored_json(raw_value);
    if (!name || !value || !seen.insert(name->as_string()).second) return false;
    doc.mutable_members().push_back(
        {api::Name(std::string_view(name->as_string())), std::move(*value)});
    return true;
  });
}

}  // namespace

bool is_undecodable(const store::Item& item) {
  const std::atomic_ref intact(item.intact);
  if (intact.load(std::memory_order_relaxed)) return false;
  auto object = std::static_pointer_cast<const api::Object>(item.decoded.lock());
  if (!object) object = api::Object::wrap(nullptr, item.value);
  if (!item.value.starts_with("{\"") || object->root().empty()) return true;
  intact.store(true, std::memory_order_relaxed);
  return false;
}

Result<api::Value> parse_item(const store::Item& item) {
  Result<api::Value> doc = api::parse_stored_json(item.value);
  if (!doc) {
    log::error("registry", "failed to decode a stored object; replace or delete it",
               {{"key", item.key}, {"error", doc.error()}});
  }
  return doc;
}

store::ItemPtr salvage_record(const api::Resource& resource, const store::Item& item) {
  api::Value doc = api::Value::object();
  parse_intact_members(item.value, doc);
  if (!api::decode(*resource.type, doc, nullptr)) doc = api::Value::object();
  const auto object = api::edit<api::metav1::PartialObjectMetadata>(doc).set_kind(resource.kind);
  if (object.view().api_version().empty()) {
    object.set_api_version(api::api_version_of(resource));
  }
  const auto metadata = object.metadata().set_name(keys::name_of(item.key));
  if (resource.namespaced) metadata.set_namespace(keys::namespace_of(item.key));
  metadata.annotations().set(
      "skiff.io/corrupt-record",
      "failed to decode the stored object: fields may be missing; replace or delete it");
  Encoded encoded = encode(doc);
  encoded.json.insert(encoded.slot, fmt::to_string(item.modified));
  return make_item(item.key, std::move(encoded.json), item.created, item.modified);
}

}  // namespace skiff::registry

#include "skiff/controlplane/registry/stored_items.hpp"

#include "read/selection.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/views.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {

store::ItemPtr imported_item(const api::Resource& served, api::Value object,
                             store::Revision revision) {
  const auto managers = api::object_meta(object).managed_fields();
  const std::string managed_fields = managers.empty() ? "" : api::to_json(managers.json());
  api::edit<api::metav1::PartialObjectMetadata>(object).metadata().clear_managed_fields();
  to_stored(served, object);
  Encoded encoded = encode(object, managed_fields);
  const api::ObjectView view(object);
  auto item = std::make_shared<store::Item>();
  item->key = keys::of(served, view.ns(), view.name());
  item->value = std::move(encoded.json.insert(encoded.slot, fmt::to_string(revision)));
  item->created = item->modified = revision;
  item->attributes = attributes_of(keys::hub(served), object);
  return item;
}

}  // namespace skiff::registry

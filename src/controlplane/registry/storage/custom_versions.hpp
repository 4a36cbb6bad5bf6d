// The parts of skiff/controlplane/registry/versions.hpp that only the registry uses.
#pragma once

#include <unordered_map>

#include "skiff/controlplane/registry/versions.hpp"

namespace skiff::registry {

bool converts_by_webhook(const api::Resource& served);
bool is_storage_version(const api::Resource& custom);

// As a JSON token in the item's value; empty if absent.
std::string_view quoted_api_version(const store::Item& item);

// Returns the version of the same CRD, served or not, or null if there is none.
const api::Resource* find_version(const api::Resource& custom, std::string_view api_version);
const api::Resource* version_of(const api::Resource& custom, const store::Item& item);

// Returns a stored object, pruned and defaulted in its own version; the same item if that changes
// nothing.
ItemPtr with_current_schema(const api::Resource& custom, const ItemPtr& item);

// Does the work of convert_custom() and returns true, unless that needs the webhook.
bool convert_locally(const api::Resource& to, Value& doc);

// Recent results of conversion webhooks. Like upstream's watch cache, it saves lists, watches and
// policy parameters from converting one revision of an object again.
class ConversionCache {
 public:
  ItemPtr find(const api::Resource& served, const store::Item& stored) const;  // or null
  void add(const api::Resource& served, const ItemPtr& converted);

 private:
  std::unordered_map<std::string, ItemPtr> items_;
  std::size_t bytes_ = 0;
};

}  // namespace skiff::registry

// The versions of custom resources (docs/decisions/0012-custom-storage-version.md). A request works
// in its own version. Objects are converted when they are read from the store, and when they are
// written to it. Use on the registry's executor; pointers and spans must outlive the call.
#pragma once

#include <span>

#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {

// Converts a custom object by its CRD's strategy, without pruning or defaulting. `webhooks` may be
// null. Fails with internal if the conversion webhook does.
Task<Result<Value>> convert_custom(Admission* webhooks, api::ResourcePtr to, Value doc);

class ConversionCache;

struct ConversionProgress {
  std::size_t items = 0;         // converted, from the first on; at least one if there is any
  std::size_t copied_bytes = 0;  // of those that no longer share the store's memory
};

// Each may be null.
struct ConversionContext {
  Admission* webhooks = nullptr;
  Pacer* pacer = nullptr;
  ConversionCache* cache = nullptr;
  ConversionProgress* progress = nullptr;  // allows ending early if memory is short
};

// Replaces stored items of any kind with what `served` shows. A custom object is pruned and
// defaulted in the version in which it is stored, converted, and pruned again. If the CRD has a
// conversion webhook, no item may be a summary. Fails like convert_custom(), and then leaves some
// items in their stored version.
Task<Result<void>> from_storage(ConversionContext context, api::ResourcePtr served,
                                std::span<ItemPtr> items);

// Whether `item` is a custom object in a version that its CRD no longer has. from_storage() may
// then lose fields, so earlier revisions of objects must not be served through it.
bool is_in_removed_version(const api::Resource& served, const store::Item& item);

// Each kind once, in its storage version, even if a CRD does not serve that.
std::vector<api::ResourcePtr> storage_resources(Catalog& catalog);

}  // namespace skiff::registry

// Parses large stored objects without holding the event loop.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/offload.hpp"

namespace skiff::registry {

// Like object_of(), but within run_offloading() it parses the object on a worker thread, before
// anything else on the loop can see the result.
inline ObjectPtr decode_offloaded(const ItemPtr& item) {
  if (!item->decoded.expired()) return object_of(item);
  const ObjectPtr object = api::Object::wrap(item, item->value);
  // After a failure it is parsed on first use: any stored object can be deleted.
  (void)offload([&] { object->root(); });
  if (item->decoded.expired()) item->decoded = object;
  return object_of(item);
}

}  // namespace skiff::registry

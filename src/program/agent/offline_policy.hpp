// Which objects the offline cache stores, and how soon. A node's flash wears with each write, so
// only a change that matters after a reboot is written promptly.
#pragma once

#include "skiff/api/object.hpp"
#include "skiff/program/agent/offline_cache.hpp"

namespace skiff::agent {

// In ascending order.
enum class Urgency : std::uint8_t {
  none,
  lazy,       // within hours, or at a stop
  throttled,  // as soon as the file's share of the writes allows
  prompt,
  durable  // before the reader learns of the change
};

bool is_stored(CachedPods pods, const api::Object& object);

// `before` is null for a new object, and `now` for a removed one. `starts_them` is set for the list
// from which the node starts its pods.
Urgency urgency_of(CachedPods pods, bool starts_them, const api::ObjectPtr& before,
                   const api::ObjectPtr& now);

}  // namespace skiff::agent

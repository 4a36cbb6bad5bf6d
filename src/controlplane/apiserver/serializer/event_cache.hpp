// Caches protobuf-encoded watch events. JSON events reuse the stored bytes, but protobuf must be
// encoded, and most watches see the same objects.
#pragma once

#include <array>
#include <functional>
#include <memory>

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

class EventCache {
 public:
  // Appends the cached event for `item` to `out`, or else calls `make()` to encode it.
  template <class Make>
  void append(http::Buffers& out, const registry::ItemPtr& item, registry::WatchEvent::Type type,
              Make make) {
    Slot& slot = slots_[std::hash<const void*>()(item.get()) / 64 % slots_.size()];
    if (slot.type == type && slot.item.lock() == item) return out.push_back(slot.event);
    const http::Buffers event = make();
    if (event.size() == 1 && event[0].size() <= kMaxEventBytes) slot = {item, type, event[0]};
    out.insert(out.end(), event.begin(), event.end());
  }

 private:
  static constexpr std::size_t kMaxEventBytes = 16U << 10U;  // at most 4 MB in all slots
  struct Slot {
    std::weak_ptr<const store::Item> item;
    registry::WatchEvent::Type type = registry::WatchEvent::Type::added;
    http::Buffer event;
  };
  std::array<Slot, 256> slots_;
};

}  // namespace skiff::apiserver

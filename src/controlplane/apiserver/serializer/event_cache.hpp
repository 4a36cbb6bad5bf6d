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
    auto event = slot.type == type && slot.item.lock() == item ? slot.event.lock() : nullptr;
    if (!event) {
      event = std::make_shared<const http::Buffers>(make());
      slot = {item, type, event, http::total_size(*event) <= kMaxKeptBytes ? event : nullptr};
    }
    for (const http::Buffer& piece : *event) out.emplace_back(event, piece.bytes());
  }

 private:
  // At most 4 MB in all slots. A larger event is shared only while some watch is sending it.
  static constexpr std::size_t kMaxKeptBytes = 16U << 10U;
  struct Slot {
    std::weak_ptr<const store::Item> item;
    registry::WatchEvent::Type type = registry::WatchEvent::Type::added;
    std::weak_ptr<const http::Buffers> event;
    std::shared_ptr<const http::Buffers> kept;
  };
  std::array<Slot, 256> slots_;
};

}  // namespace skiff::apiserver

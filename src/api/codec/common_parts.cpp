#include "codec/common_parts.hpp"

#include <array>
#include <string>

#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::api {
namespace {

struct CommonPart;

// Texts whose hashes collide take turns. That costs only the sharing.
struct PartSlot {
  const CommonPart* part = nullptr;
  // The hashes of the last text without a part, and of its pod's UID. The versions of one pod
  // repeat most texts, and a part with a single user would only add memory.
  std::uint32_t seen_text = 0;
  std::uint32_t seen_in = 0;
};

constexpr std::size_t kPartSlots = 2048;
constinit ThreadMutex part_slots_mutex;
constinit std::array<PartSlot, kPartSlots> part_slots SKIFF_GUARDED_BY(part_slots_mutex);

// Belongs to its index, which belongs to the pods. The slot keeps neither alive.
struct CommonPart {
  CommonPart(std::string_view text, const NullFields* fields, std::size_t position)
      : json(text), nulls(fields), slot(position) {}
  CommonPart(const CommonPart&) = delete;
  CommonPart& operator=(const CommonPart&) = delete;
  ~CommonPart() {
    const ThreadLock lock(part_slots_mutex);
    if (part_slots[slot].part == this) part_slots[slot].part = nullptr;
  }

  const std::string json;
  const NullFields* const nulls;
  const std::size_t slot;
  const JsonIndex* index = nullptr;
};

}  // namespace

JsonIndex::Reference find_common_part(std::string_view json, const NullFields* nulls,
                                      std::string_view uid) {
  const auto hash = [](std::string_view text) {
    return static_cast<std::uint32_t>(std::hash<std::string_view>()(text));
  };
  const std::uint32_t text = hash(json);
  const std::size_t position = text % kPartSlots;
  {
    const ThreadLock lock(part_slots_mutex);
    PartSlot& slot = part_slots[position];
    const CommonPart* known = slot.part;
    if (known != nullptr && known->nulls == nulls && known->json == json) {
      if (JsonIndex::Reference index = known->index->retain_if_alive()) return index;
    }
    const std::uint32_t pod = hash(uid);
    const bool same_text = std::exchange(slot.seen_text, text) == text;
    const bool same_pod = std::exchange(slot.seen_in, pod) == pod;
    if (!same_text || same_pod) return nullptr;
  }
  const auto part = std::make_shared<CommonPart>(json, nulls, position);
  JsonIndex::Reference index = JsonIndex::create_part(part, part->json, nulls);
  if (!index) return nullptr;
  part->index = index.get();
  const ThreadLock lock(part_slots_mutex);
  part_slots[position].part = part.get();
  return index;
}

}  // namespace skiff::api

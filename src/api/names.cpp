// The table of interned member names. Built at compile time, so it needs no lock or initialization.
#include <algorithm>
#include <array>
#include <cstring>

#include "name_list.hpp"
#include "same_name.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kSlots = 4096;
constexpr std::size_t kListSize = sizeof(kNamePool) - 1;
constexpr std::size_t kNames = std::count(kNamePool, kNamePool + kListSize, ' ');

// Each name is stored with the prefix "f:" of field sets, so that both forms are interned.
constexpr std::size_t kPoolSize = kListSize + 2 * kNames;
constexpr std::array<char, kPoolSize> kPool = [] {
  std::array<char, kPoolSize> pool{};
  std::size_t size = 0;
  for (std::size_t i = 0; i < kListSize; ++i) {
    if (i == 0 || kNamePool[i - 1] == ' ') {
      pool[size++] = 'f';
      pool[size++] = ':';
    }
    pool[size++] = kNamePool[i];
  }
  return pool;
}();

constexpr std::uint64_t load(const char* p, std::size_t n) {
  std::uint64_t word = 0;
  if (std::is_constant_evaluated()) {
    for (std::size_t i = 0; i < n; ++i) {
      word |= static_cast<std::uint64_t>(static_cast<unsigned char>(p[i])) << (8 * i);
    }
  } else {
    std::memcpy(&word, p, n);
  }
  return word;
}

constexpr std::size_t slot_of(std::string_view s) {
  const std::size_t n = s.size();
  const char* p = s.data();
  std::uint64_t a = 0;
  std::uint64_t b = 0;
  if (n >= 8) {
    a = load(p, 8);
    b = load(p + n - 8, 8);
  } else if (n >= 4) {
    a = load(p, 4);
    b = load(p + n - 4, 4);
  } else {
    a = load(p, 1);
    b = load(p + n / 2, 1) << 8U | load(p + n - 1, 1) << 16U;
  }
  std::uint64_t h = (a + n) * 0x9E3779B97F4A7C15ULL;
  h = (h ^ (h >> 32U) ^ b) * 0xC2B2AE3D27D4EB4FULL;
  return static_cast<std::size_t>(h >> 52U);
}

struct Slot {
  std::uint16_t offset = 0;
  std::uint16_t size = 0;  // 0: free
};

consteval std::array<Slot, kSlots> make_table() {
  std::array<Slot, kSlots> table{};
  const auto insert = [&](std::size_t begin, std::size_t end) {
    std::size_t slot = slot_of(std::string_view(kPool.data() + begin, end - begin));
    while (table[slot].size != 0) slot = (slot + 1) % kSlots;
    table[slot] = {static_cast<std::uint16_t>(begin), static_cast<std::uint16_t>(end - begin)};
  };
  std::size_t begin = 0;
  for (std::size_t i = 0; i < kPoolSize; ++i) {
    if (kPool[i] != ' ') continue;
    insert(begin, i);
    insert(begin + 2, i);
    begin = i + 1;
  }
  return table;
}

static_assert(kPoolSize < UINT16_MAX);
constexpr std::array<Slot, kSlots> kTable = make_table();

}  // namespace

std::string_view Name::intern(std::string_view text) noexcept {
  if (text.empty()) return {};
  for (std::size_t slot = slot_of(text); kTable[slot].size != 0; slot = (slot + 1) % kSlots) {
    const std::string_view name(kPool.data() + kTable[slot].offset, kTable[slot].size);
    if (same_name(name, text)) return name;
  }
  return text;
}

Name::Name(std::string_view text) : std::string_view(intern(text)) { own(); }
Name::Name(const Name& other) : std::string_view(other) { own(); }

void Name::own() {
  if (empty() || interned()) return;
  char* characters = new char[size()];
  static_cast<std::string_view&>(*this) = {characters, copy(characters, size())};
}

const char* const Name::pool_begin_ = kPool.data();
const char* const Name::pool_end_ = kPool.data() + kPoolSize;

}  // namespace skiff::api

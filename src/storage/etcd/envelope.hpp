// The format of an etcd value: the Op's value plus the Record's metadata.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/storage/store/log.hpp"

namespace skiff::etcd {

inline constexpr unsigned kFormat = 1;

// See docs/internals/etcd.md for the format. For an erase, the envelope is a tombstone stored under
// the key `newest`, so it includes the deleted key.
struct Envelope {
  bool erase = false;
  bool is_volatile = false;
  bool encrypted = false;      // `value` is encrypted
  std::uint64_t write_id = 0;  // random: tells a writer whether a write of unknown outcome happened
  std::int64_t time = 0;       // microseconds since 1970
  store::Revision previous = 0;
  store::Revision created = 0;  // erase only; etcd reports it for existing keys
  std::string key;              // erase only
  std::string author;
  std::uint32_t slot = store::kNoSlot;  // offset in the plaintext
  store::Attributes attributes;
  std::string value;  // without its revision
};

std::string encode(const Envelope& envelope);
// Checks every length and number. The error does not name the key.
Result<Envelope> decode(std::string_view bytes);

// `value` with `revision` written in at `slot`.
std::string insert_revision(std::string value, std::uint32_t slot, store::Revision revision);

}  // namespace skiff::etcd

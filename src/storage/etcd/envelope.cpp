#include "envelope.hpp"

#include <fmt/format.h>

#include <utility>

#include "skiff/storage/store/wire.hpp"

namespace skiff::etcd {
namespace {

constexpr char kMagic = '\xE7';  // no text begins with it
constexpr unsigned kErase = 1;
constexpr unsigned kVolatile = 2;
constexpr unsigned kEncrypted = 4;
constexpr unsigned kSlot = 8;
constexpr unsigned kKnownFlags = 15;

std::int64_t non_negative(store::WireReader& in) {
  const std::uint64_t n = in.number();
  return static_cast<std::int64_t>(std::in_range<std::int64_t>(n) ? n : in.fail());
}

}  // namespace

std::string encode(const Envelope& e) {
  std::string out;
  out.reserve(e.value.size() + e.key.size() + e.author.size() + 128);
  out += kMagic;
  store::put_number(out, kFormat);
  unsigned flags = 0;
  if (e.erase) flags |= kErase;
  if (e.is_volatile) flags |= kVolatile;
  if (e.encrypted) flags |= kEncrypted;
  if (e.slot != store::kNoSlot) flags |= kSlot;
  store::put_number(out, flags);
  store::put_fixed64(out, e.write_id);
  store::put_signed(out, e.time);
  store::put_number(out, static_cast<std::uint64_t>(e.previous));
  if (e.erase) {
    store::put_number(out, static_cast<std::uint64_t>(e.created));
    store::put_bytes(out, e.key);
  }
  store::put_bytes(out, e.author);
  if (e.slot != store::kNoSlot) store::put_number(out, e.slot);
  store::put_attributes(out, e.attributes);
  out += e.value;
  return out;
}

Result<Envelope> decode(std::string_view bytes) {
  if (bytes.empty() || bytes.front() != kMagic) {
    return Error{Code::invalid, "it was not written by skiff"};
  }
  store::WireReader in(bytes.substr(1));
  const std::uint64_t format = in.number();
  if (in.ok() && format > kFormat) {
    return invalid(fmt::format(
        "it was written by a newer skiff (format {}; this version supports {})", format, kFormat));
  }
  const std::uint64_t flags = in.number();
  if (format == 0 || flags > kKnownFlags) in.fail();
  Envelope e;
  e.erase = (flags & kErase) != 0;
  e.is_volatile = (flags & kVolatile) != 0;
  e.encrypted = (flags & kEncrypted) != 0;
  e.write_id = in.fixed(8);
  e.time = in.signed_number();
  e.previous = non_negative(in);
  if (e.erase) {
    e.created = non_negative(in);
    e.key = in.bytes();
  }
  e.author = in.bytes();
  if ((flags & kSlot) != 0) {
    const std::uint64_t slot = in.number();
    if (slot >= store::kNoSlot) in.fail();
    e.slot = static_cast<std::uint32_t>(slot);
  }
  e.attributes = store::get_attributes(in);
  e.value = in.rest();
  if (!e.encrypted && e.slot != store::kNoSlot && e.slot > e.value.size()) in.fail();
  if (!in.ok()) return Error{Code::invalid, "it is corrupt"};
  return e;
}

std::string insert_revision(std::string value, std::uint32_t slot, store::Revision revision) {
  if (slot != store::kNoSlot) value.insert(slot, fmt::to_string(revision));
  value.shrink_to_fit();
  return value;
}

}  // namespace skiff::etcd

// The protobuf wire format for gRPC messages.
#include "skiff/grpc/message.hpp"

namespace skiff::grpc {
namespace {

constexpr std::size_t kMostFields = 100'000;

enum WireType : std::uint8_t { kVarint = 0, kFixed64 = 1, kBytes = 2, kFixed32 = 5 };

void put_varint(std::string& out, std::uint64_t value) {
  for (; value >= 128; value /= 128) out += static_cast<char>(value % 128 + 128);
  out += static_cast<char>(value);
}

void put_tag(std::string& out, std::uint32_t field, WireType type) {
  put_varint(out, std::uint64_t{field} << 3U | type);
}

// False when `from` ends too soon, or the number is too long.
bool take_varint(std::string_view& from, std::uint64_t& value) {
  value = 0;
  for (unsigned shift = 0; shift < 64 && !from.empty(); shift += 7) {
    const auto byte = static_cast<unsigned char>(from.front());
    from.remove_prefix(1);
    value |= std::uint64_t{byte & 127U} << shift;
    if (byte < 128) return true;
  }
  return false;
}

bool take_bytes(std::string_view& from, std::uint64_t size, std::string_view& out) {
  if (size > from.size()) return false;
  out = from.substr(0, size);
  from.remove_prefix(size);
  return true;
}

bool take_field(std::string_view& from, Field& out) {
  std::uint64_t tag = 0;
  if (!take_varint(from, tag) || tag >> 3U == 0 || tag >> 3U > UINT32_MAX) return false;
  out.number = static_cast<std::uint32_t>(tag >> 3U);
  std::uint64_t size = 0;
  switch (tag & 7U) {
    case kVarint:
      return take_varint(from, out.value);
    case kBytes:
      return take_varint(from, size) && take_bytes(from, size, out.bytes);
    case kFixed64:
      return take_bytes(from, 8, out.bytes);
    case kFixed32:
      return take_bytes(from, 4, out.bytes);
    default:
      return false;
  }
}

}  // namespace

Message& Message::text(std::uint32_t field, std::string_view value) {
  return value.empty() ? *this : item(field, value);
}

Message& Message::number(std::uint32_t field, std::uint64_t value) {
  if (value == 0) return *this;
  put_tag(bytes_, field, kVarint);
  put_varint(bytes_, value);
  return *this;
}

Message& Message::item(std::uint32_t field, std::string_view value) {
  put_tag(bytes_, field, kBytes);
  put_varint(bytes_, value.size());
  bytes_ += value;
  return *this;
}

Message& Message::map(std::uint32_t field, const Strings& entries) {
  for (const auto& [key, value] : entries)
    item(field, Message().text(1, key).text(2, value).take());
  return *this;
}

Result<Fields> Fields::read(std::string_view bytes) {
  Fields out;
  while (!bytes.empty()) {
    Field field;
    if (!take_field(bytes, field) || out.fields_.size() == kMostFields) {
      return Error{Code::invalid, "the answer is no protobuf message"};
    }
    out.fields_.push_back(field);
  }
  return out;
}

std::string Fields::text(std::uint32_t field) const {
  const auto all = items(field);
  return all.empty() ? std::string() : std::string(all.back());
}

std::uint64_t Fields::number(std::uint32_t field) const {
  std::uint64_t out = 0;
  for (const Field& f : fields_) out = f.number == field ? f.value : out;
  return out;
}

std::vector<std::string_view> Fields::items(std::uint32_t field) const {
  std::vector<std::string_view> out;
  for (const Field& f : fields_) {
    if (f.number == field) out.push_back(f.bytes);
  }
  return out;
}

std::vector<std::string> Fields::texts(std::uint32_t field) const {
  const auto all = items(field);
  return {all.begin(), all.end()};
}

Result<Strings> Fields::map(std::uint32_t field) const {
  Strings out;
  for (const std::string_view entry : items(field)) {
    SKIFF_TRY(const Fields pair, read(entry));
    out[pair.text(1)] = pair.text(2);
  }
  return out;
}

}  // namespace skiff::grpc

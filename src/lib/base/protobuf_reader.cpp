// Reader for the protobuf wire format.
#include "skiff/lib/base/protobuf_reader.hpp"

#include <protozero/exception.hpp>
#include <protozero/varint.hpp>

namespace skiff {
namespace {

Error invalid_protobuf(std::string_view reason) {
  return {Code::bad_request, "the body is not valid protobuf: " + std::string(reason)};
}

constexpr std::uint64_t kStartGroup = 3, kEndGroup = 4;

// These throw protozero's exceptions. Its pbf_reader is not used, because it refuses groups and
// reserved field numbers, which Go skips, and truncates tags and lengths to 32 bits.
std::uint64_t take_varint(std::string_view& rest) {
  const char* at = rest.data();
  const std::uint64_t value = protozero::decode_varint(&at, at + rest.size());
  rest.remove_prefix(static_cast<std::size_t>(at - rest.data()));
  return value;
}

std::string_view take_bytes(std::string_view& rest, std::uint64_t size) {
  if (size > rest.size()) throw protozero::end_of_buffer_exception();
  const std::string_view out = rest.substr(0, static_cast<std::size_t>(size));
  rest.remove_prefix(out.size());
  return out;
}

void take_value(std::string_view& rest, ProtobufReader::Token& token) {
  using Wire = ProtobufReader::Wire;
  if (token.wire == Wire::varint) {
    token.integer = take_varint(rest);
  } else if (token.wire == Wire::bytes) {
    token.bytes = take_bytes(rest, take_varint(rest));
  } else if (token.wire == Wire::fixed64 || token.wire == Wire::fixed32) {
    const std::string_view bytes = take_bytes(rest, token.wire == Wire::fixed64 ? 8 : 4);
    for (std::size_t i = 0; i < bytes.size(); ++i)
      token.integer |= std::uint64_t{static_cast<unsigned char>(bytes[i])} << (8 * i);
  } else {
    throw protozero::unknown_pbf_wire_type_exception();
  }
}

// Skips what follows the start of a group. As in Go, the numbers of the tags are not checked.
void skip_group(std::string_view& rest) {
  for (std::size_t depth = 1; depth > 0;) {
    const std::uint64_t wire = take_varint(rest) & 7U;
    if (wire == kStartGroup) {
      ++depth;
    } else if (wire == kEndGroup) {
      --depth;
    } else {
      ProtobufReader::Token ignored{.wire = static_cast<ProtobufReader::Wire>(wire)};
      take_value(rest, ignored);
    }
  }
}

}  // namespace

Result<ProtobufReader::Token> ProtobufReader::next() {
  try {
    const std::uint64_t tag = take_varint(rest_);
    if (tag > UINT32_MAX || tag >> 3U == 0) return invalid_protobuf("invalid field number");
    Token token{static_cast<std::uint32_t>(tag >> 3U), static_cast<Wire>(tag & 7U)};
    if (token.wire == Wire::group) {
      skip_group(rest_);
    } else {
      take_value(rest_, token);
    }
    return token;
  } catch (const protozero::end_of_buffer_exception&) {
    return invalid_protobuf("a field is longer than the body");
  } catch (const protozero::exception&) {
    return invalid_protobuf("invalid wire type or varint");
  }
}

Result<std::uint64_t> ProtobufReader::varint() {
  try {
    return take_varint(rest_);
  } catch (const protozero::exception&) {
    return invalid_protobuf("a number is truncated or too long");
  }
}

}  // namespace skiff

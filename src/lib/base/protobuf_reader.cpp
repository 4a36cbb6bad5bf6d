// Reader for the protobuf wire format.
#include "skiff/lib/base/protobuf_reader.hpp"

#include <protozero/pbf_reader.hpp>

namespace skiff {
namespace {

Error invalid_protobuf(std::string_view reason) {
  return {Code::bad_request, "the body is not valid protobuf: " + std::string(reason)};
}

// protozero truncates tags and lengths to 32 bits instead of rejecting them. Throws like it.
bool next_exceeds_32_bits(const protozero::pbf_reader& reader) {
  const char* at = reader.data().data();
  return protozero::decode_varint(&at, at + reader.length()) > UINT32_MAX;
}

}  // namespace

Result<ProtobufReader::Token> ProtobufReader::next() {
  try {
    protozero::pbf_reader reader(rest_.data(), rest_.size());
    if (next_exceeds_32_bits(reader) || !reader.next())
      return invalid_protobuf("invalid field number");
    Token token;
    token.number = reader.tag();
    token.wire = static_cast<Wire>(reader.wire_type());
    // Each getter asserts its wire type, so the input selects the getter, never the schema.
    switch (token.wire) {
      case Wire::varint:
        token.integer = reader.get_uint64();
        break;
      case Wire::fixed64:
        token.integer = reader.get_fixed64();
        break;
      case Wire::fixed32:
        token.integer = reader.get_fixed32();
        break;
      case Wire::bytes: {
        if (next_exceeds_32_bits(reader))
          return invalid_protobuf("a field is longer than the body");
        const protozero::data_view view = reader.get_view();
        token.bytes = {view.data(), view.size()};
      }
    }
    rest_.remove_prefix(rest_.size() - reader.length());
    return token;
  } catch (const protozero::end_of_buffer_exception&) {
    return invalid_protobuf("a field is longer than the body");
  } catch (const protozero::exception&) {
    return invalid_protobuf("invalid field number, wire type or varint");
  }
}

Result<std::uint64_t> ProtobufReader::varint() {
  try {
    const char* at = rest_.data();
    const std::uint64_t value = protozero::decode_varint(&at, at + rest_.size());
    rest_.remove_prefix(static_cast<std::size_t>(at - rest_.data()));
    return value;
  } catch (const protozero::exception&) {
    return invalid_protobuf("a number is truncated or too long");
  }
}

}  // namespace skiff

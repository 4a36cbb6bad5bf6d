// Kubernetes' protobuf form of bodies, by the schema's field numbers: generated client libraries
// use it by default. ("Kubernetes Protobuf encoding" in API Concepts; the wire format is
// protobuf's, proto2.)
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/controlplane/apiserver/protobuf_body.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver::protobuf {

// Encodes an object with the magic number and the envelope. Empty for a kind without protobuf.
// The result may share large values with `object`, and then keeps it alive.
http::Buffers write_body(const api::ObjectPtr& object);
// The same for a list of `count` objects of `kind`, which must have protobuf.
http::Buffers write_list(std::string_view api_version, std::string_view kind,
                         const api::Value& metadata, std::size_t count,
                         const std::function<api::ObjectPtr(std::size_t)>& object_at);
// Encodes a length-prefixed watch event. `body` is a result of write_body().
http::Buffers write_event(std::string_view type, const http::Buffers& body);

// The type of a kind, also of those that only subresources use; null for kinds without protobuf.
const api::Type* type_of(std::string_view api_version, std::string_view kind);

// Returns true if the kind supports protobuf. Custom resources do not.
bool supports_resource(const api::Resource& resource);

constexpr std::string_view kMagic("k8s\0", 4);

// The union types of apiextensions: fields that hold either a schema or something else.
enum class Union : std::uint8_t { or_array, or_bool, or_strings };
Union union_of(const api::Field& field);

// The field of `type` that `matches`, or null. Tries those from `start` on first.
template <class Predicate>
const api::Field* find_field(const api::Type& type, const api::Field* start, Predicate matches) {
  const api::Field* const end = type.fields.data() + type.fields.size();
  for (std::size_t left = type.fields.size(); left > 0; --left, ++start) {
    if (start == end) start = type.fields.data();
    if (matches(*start)) return start;
  }
  return nullptr;
}

}  // namespace skiff::apiserver::protobuf

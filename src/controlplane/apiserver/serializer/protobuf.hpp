// Kubernetes' protobuf form of bodies, by the schema's field numbers: generated client libraries
// use it by default. ("Kubernetes Protobuf encoding" in API Concepts; the wire format is
// protobuf's, proto2.)
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/controlplane/apiserver/protobuf_body.hpp"

namespace skiff::apiserver::protobuf {

// Decodes one message of `type`.
Result<api::Value> parse_message(const api::Type& type, std::string_view bytes);

// Encodes a decoded document as one message of `type`.
std::string write_message(const api::Type& type, const api::Value& doc);
// Encodes an object with the magic number and the envelope.
std::string write_body(const api::Type& type, const api::Value& doc);
// The same for a list, whose `items` are results of write_message().
std::string write_list(std::string_view api_version, std::string_view kind,
                       const api::Value& metadata, const std::vector<std::string>& items);
// Encodes a length-prefixed watch event. `body` is a result of write_body().
std::string write_event(std::string_view type, std::string_view body);

// The type of a kind, also of those that only subresources use; null for kinds without protobuf.
const api::Type* type_of(std::string_view api_version, std::string_view kind);

// Returns true if the kind supports protobuf. Custom resources do not.
bool supports_resource(const api::Resource& resource);

constexpr std::string_view kMagic("k8s\0", 4);

// The union types of apiextensions: fields that hold either a schema or something else.
enum class Union : std::uint8_t { or_array, or_bool, or_strings };
Union union_of(const api::Field& field);

}  // namespace skiff::apiserver::protobuf

// Kubernetes' protobuf form of bodies, by the schema's field numbers: generated client libraries
// speak it by default. ("Kubernetes Protobuf encoding" in API Concepts; the wire format is
// protobuf's, proto2.)
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::apiserver::protobuf {

// A whole body: the magic, the envelope and the object in it, as the document its JSON form would
// be. bad_request for bytes that are none, and for kinds the schema does not know.
Result<api::Value> parse_body(std::string_view bytes);

// One message of `type`.
Result<api::Value> parse_message(const api::Type& type, std::string_view bytes);

// One message of `type`, of a decoded document.
std::string write_message(const api::Type& type, const api::Value& doc);
// A whole body of one object.
std::string write_body(const api::Type& type, const api::Value& doc);
// A whole body of a list whose items are messages.
std::string write_list(std::string_view api_version, std::string_view kind,
                       const api::Value& metadata, const std::vector<std::string>& items);
// One event of a watch stream: "ADDED" and the body of the object, with the length before them.
std::string write_event(std::string_view type, std::string_view body);

// The type of a kind, also of those that only subresources speak; null for kinds without protobuf.
const api::Type* type_of(std::string_view api_version, std::string_view kind);

// Whether objects of a kind have this form; custom ones have none.
bool is_spoken_of(const api::Resource& resource);

constexpr std::string_view kMagic("k8s\0", 4);

// Fields of a schema in which something else may stand in a schema's place (apiextensions' unions).
enum class Union : std::uint8_t { or_array, or_bool, or_strings };
Union union_of(const api::Field& field);

}  // namespace skiff::apiserver::protobuf

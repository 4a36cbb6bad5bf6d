// Encodes objects and lists in the negotiated format, on any thread. JSON shares the stored bytes,
// and protobuf and Tables read the objects in place. Only YAML and indented JSON build a tree.
#pragma once

#include "serializer/negotiation.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

enum class IncludeObject : std::uint8_t { none, metadata, object };

struct ResponseFormat {
  Form form;
  api::ResourcePtr resource;  // null for documents that are never tables
  IncludeObject include = IncludeObject::metadata;
  WallTime now{};

  // How much of each object the response needs.
  store::Detail detail() const {
    const bool whole = form.shape == Shape::object || include == IncludeObject::object;
    return whole ? store::Detail::whole : store::Detail::summary;
  }
};

// Fails with not_acceptable if the shape does not fit, such as a list shape for an object.
Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::ItemPtr& item);
Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::Listing& listing);

// Encodes the object of a watch event, as compact JSON or as protobuf. A Table has column
// definitions only if `with_columns`.
http::Buffers encode_event_object(const ResponseFormat& format, const registry::WatchEvent& event,
                                  bool with_columns);

// Converts JSON to YAML, protobuf or indented JSON if `form` requires it.
http::Buffers encode_as(const Form& form, http::Buffers json);

// Parses ?includeObject=. Fails with bad_request for an unknown value.
Result<IncludeObject> parse_include(std::string_view text);

}  // namespace skiff::apiserver

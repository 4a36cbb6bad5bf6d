// Encodes objects and lists in the negotiated format. Plain JSON reuses the stored bytes; Tables
// and YAML require parsing.
#pragma once

#include "serializer/negotiation.hpp"
#include "skiff/http/message.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {

enum class IncludeObject : std::uint8_t { none, metadata, object };

struct ResponseFormat {
  Form form;
  api::ResourcePtr resource;  // null for documents that are never tables
  IncludeObject include = IncludeObject::metadata;
  WallTime now{};
};

// Fails with not_acceptable if the shape does not fit, such as a list shape for an object.
Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::ItemPtr& item);
Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::Listing& listing);

// One watched object; `with_columns`: a Table names its columns (once per stream is enough).
http::Buffers encode_watch_event(const ResponseFormat& format, const registry::WatchEvent& event,
                                 bool with_columns);

// JSON bytes as they are, or as YAML, or indented.
http::Buffers encode_as(const Form& form, http::Buffers json);
std::string_view content_type(const Form& form) noexcept;

// `include` of ?includeObject=; bad_request for an unknown value.
Result<IncludeObject> parse_include(std::string_view text);

}  // namespace skiff::apiserver

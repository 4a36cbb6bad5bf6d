// Content negotiation: the response's media type (Accept) and the request body's.
#pragma once

#include <string_view>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/http/accept.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

enum class Encoding : std::uint8_t { json, yaml, protobuf };
enum class Shape : std::uint8_t { object, table, partial, partial_list };

struct Form {
  Encoding encoding = Encoding::json;
  Shape shape = Shape::object;
  bool pretty = false;
  // The version of Table and PartialObjectMetadata: meta.k8s.io/v1, or the identical v1beta1.
  std::string_view meta_version = "meta.k8s.io/v1";
  std::string_view content_type() const noexcept;
};

// Returns the acceptable format with the highest quality, or not_acceptable. `transforms` enables
// Table and PartialObjectMetadata. If `protobuf` is false, only PartialObjectMetadata has that
// encoding.
Result<Form> negotiate(const http::Request& request, bool transforms = false,
                       bool protobuf = false);

// The body's encoding; unsupported_media for an unknown type. No header means JSON.
Result<Encoding> body_encoding(const http::Request& request);

}  // namespace skiff::apiserver

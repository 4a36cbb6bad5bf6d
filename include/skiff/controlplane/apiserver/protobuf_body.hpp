// Kubernetes' protobuf encoding, in which clients send objects and kube-apiserver stores them.
#pragma once

#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::apiserver::protobuf {

// Decodes a whole body (magic, envelope and object) into the equivalent JSON document. Fails with
// bad_request for malformed input and unknown kinds. Thread-safe.
Result<api::Value> parse_body(std::string_view bytes);

}  // namespace skiff::apiserver::protobuf

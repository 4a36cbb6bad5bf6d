// The OpenAPI v2 document in protobuf: the only form in which generated clients ask for it
// (application/com.github.proto-openapi.spec.v2@v1.0+protobuf; messages of gnostic's OpenAPIv2).
#pragma once

#include "skiff/api/value.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver::openapi {

http::Buffers to_protobuf(const api::Value& document);

}  // namespace skiff::apiserver::openapi

// OpenAPI documents in protobuf, as the messages of gnostic's OpenAPIv2 and OpenAPIv3. client-go
// asks for v2 only in this form.
#pragma once

#include <unordered_map>

#include "openapi/schema.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver::openapi {

// The YAML of values that were encoded before, by their JSON.
using YamlCache = std::unordered_map<std::string, std::string>;

// A reader merges the paths and definitions of documents whose bytes are concatenated. Such parts
// should share one `cache`.
http::Buffers to_protobuf(Dialect dialect, const api::Value& document, YamlCache& cache);

}  // namespace skiff::apiserver::openapi

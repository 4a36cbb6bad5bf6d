// Builds whole OpenAPI documents. The functions may run on any thread.
#pragma once

#include "openapi/schema.hpp"
#include "serializer/negotiation.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver::openapi {

// What a document describes.
struct Contents {
  std::string server_version;
  std::vector<api::ResourcePtr> resources;
  CustomResources custom;  // among `resources`
  std::vector<Endpoint> endpoints;
};

api::Value v3_document(const Contents& contents);

// `encoding` is json or protobuf.
// `others`: the v2 documents of other API servers, to be part of this one. Holds the paths of only
// one resource at a time, and the schema of one custom resource, because a document takes many
// times the memory of its encoding.
http::Buffers encode_v2_document(Contents contents, std::vector<api::Value> others,
                                 Encoding encoding);

}  // namespace skiff::apiserver::openapi

// Request decoding and response negotiation shared by the resource handlers.
#pragma once

#include "request/context.hpp"
#include "serializer/response_encoder.hpp"

namespace skiff::apiserver {

// Parses the body as JSON, YAML or protobuf. `kind` is used in the error message.
Result<api::Value> parse_body(const Context& c, std::string_view kind,
                              std::vector<std::string>* duplicates);

// Runs `step`, which reads the request's body and nothing that is shared, within the memory limit
// for documents, and on a worker thread if the body is large or may expand.
Task<Result<void>> process_body(const Context* c, std::function<Result<void>()> step);

// encode_body() within the memory limit for responses, and on a worker thread if it is much work.
Task<Result<http::Buffers>> encode_response(const Context* c, ResponseFormat format,
                                            registry::ItemPtr item);
Task<Result<http::Buffers>> encode_response(const Context* c, ResponseFormat format,
                                            registry::Listing listing);

// Negotiates the format for c.resource. Ages in tables are relative to `now`.
Result<ResponseFormat> response_format(const Context& c, WallTime now);

// Responds to a get or list of objects that are not stored. For a get, `listing` holds the object,
// or is empty if it was not found.
Result<http::Response> computed_response(const Context& c, const registry::Listing& listing,
                                         WallTime now);

}  // namespace skiff::apiserver

#include "handlers/encoding.hpp"

#include "printers/printers.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/codec.hpp"

namespace skiff::apiserver {

Result<api::Value> parse_body(const http::Request& request, std::string_view kind,
                              std::vector<std::string>* duplicates) {
  if (request.headers.get("Content-Type").starts_with("application/vnd.kubernetes.protobuf")) {
    return protobuf::parse_body(request.body);
  }
  SKIFF_TRY(const Encoding encoding, body_encoding(request));
  const bool json = encoding == Encoding::json;
  auto parsed = json ? api::parse_json(request.body, {}, duplicates)
                     : api::parse_yaml(request.body, {}, duplicates);
  for (std::string& d : *duplicates) {
    d = json ? "duplicate field \"" + d + "\"" : "yaml: unmarshal errors:\n  " + d;
  }
  if (parsed) return std::move(*parsed);
  if (parsed.error().code != Code::bad_request) return parsed.error();
  return Error{Code::bad_request,
               "the object provided is unrecognized (must be of type " + std::string(kind) +
                   "): couldn't get version/kind; json parse error: " + parsed.error().message};
}

Result<ResponseFormat> response_format(const Context& c, WallTime now) {
  ResponseFormat p;
  SKIFF_TRY(p.form, negotiate(c.request, true, protobuf::is_spoken_of(*c.resource)));
  SKIFF_TRY(p.include, parse_include(c.request.query.get("includeObject")));
  p.resource = c.resource;
  if (const api::Subresource* sub = c.resource->subresource(c.info.subresource)) {
    // A Scale or Eviction has no columns of the object it belongs to.
    if (sub->kind == "Scale") {
      p.resource = scale_kind();
    } else if (sub->kind != c.resource->kind) {
      p.resource = {};
    }
  }
  p.now = now;
  return p;
}

Result<http::Response> computed_response(const Context& c, const registry::Listing& listing,
                                         WallTime now) {
  SKIFF_TRY(const ResponseFormat p, response_format(c, now));
  http::Buffers body;
  if (c.info.name.empty()) {
    SKIFF_TRY(body, present(p, listing));
  } else if (listing.items.empty()) {
    return registry::not_found_error(*c.resource, c.info.name);
  } else {
    SKIFF_TRY(body, present(p, listing.items.front()));
  }
  return http::Response::make(200, p.form.content_type(), std::move(body));
}

}  // namespace skiff::apiserver

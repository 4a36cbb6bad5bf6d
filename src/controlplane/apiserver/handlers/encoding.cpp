#include "handlers/encoding.hpp"

#include "common/json_body.hpp"
#include "printers/printers.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/request_text.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/offload.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::size_t kLargeResponseBytes = 128 * 1024;

Task<Result<void>> run_step(const Context* c, bool large, StepOutput output,
                            std::function<Result<void>()> step) {
  std::function<Result<void>()> limited = [&] { return offload(std::ref(step), output); };
  if (!large) co_return limited();
  // Reads may wait long for a worker, and are of no use without their client.
  if (c->request.method == http::Method::get) c->exchange->cancel_on_disconnect();
  co_return co_await run_offloading(registry::tenant_of(c->user->name), std::move(limited));
}

// `bytes`: the size of the stored objects in `source`.
template <class Source>
Task<Result<http::Buffers>> encode_objects(const Context* c, ResponseFormat format, Source source,
                                           std::size_t bytes) {
  const Form& form = format.form;
  const bool as_stored =
      form.encoding == Encoding::json && form.shape == Shape::object && !form.pretty;
  if (as_stored) co_return encode_body(format, source);
  http::Buffers body;
  std::function<Result<void>()> step = [&]() -> Result<void> {
    SKIFF_TRY(body, encode_body(format, source));
    return {};
  };
  // A CRD may have any number of expensive columns.
  const bool has_custom_columns =
      form.shape == Shape::table && format.resource && format.resource->custom;
  SKIFF_CO_CHECK(co_await run_step(c, has_custom_columns || bytes > kLargeResponseBytes,
                                   StepOutput::response, std::move(step)));
  co_return body;
}

}  // namespace

Task<Result<void>> process_body(const Context* c, std::function<Result<void>()> step) {
  return run_step(c, is_large_body(c->request), StepOutput::document, std::move(step));
}

Task<Result<http::Buffers>> encode_response(const Context* c, ResponseFormat format,
                                            registry::ItemPtr item) {
  const std::size_t bytes = item->value.size();
  return encode_objects(c, std::move(format), std::move(item), bytes);
}

Task<Result<http::Buffers>> encode_response(const Context* c, ResponseFormat format,
                                            registry::Listing listing) {
  std::size_t bytes = 0;
  for (const registry::ItemPtr& item : listing.items) bytes += item->value.size();
  return encode_objects(c, std::move(format), std::move(listing), bytes);
}

Result<api::Value> parse_body(const Context& c, std::string_view kind,
                              std::vector<std::string>* duplicates) {
  const http::Request& request = c.request;
  if (request.headers.get("Content-Type").starts_with("application/vnd.kubernetes.protobuf")) {
    return protobuf::parse_body(request.body);
  }
  SKIFF_TRY(const Encoding encoding, body_encoding(request));
  const bool json = encoding == Encoding::json;
  auto parsed = json ? parse_json_body(request.body, body_type(c.info), duplicates)
                     : api::parse_yaml_request(request.body, duplicates);
  for (std::string& d : *duplicates) {
    if (json) d = "duplicate field " + api::to_json(d);
  }
  if (parsed) return std::move(*parsed);
  if (parsed.error().code != Code::bad_request) return parsed.error();
  return bad_request("the object provided is unrecognized (must be of type " + std::string(kind) +
                     "): couldn't get version/kind; json parse error: " + parsed.error().message);
}

Result<ResponseFormat> response_format(const Context& c, WallTime now) {
  ResponseFormat format;
  SKIFF_TRY(format.form, negotiate(c.request, true, protobuf::supports_resource(*c.resource)));
  if (format.form.shape == Shape::table) {
    SKIFF_TRY(format.include, parse_include(c.request.query.get("includeObject")));
  }
  format.resource = c.resource;
  if (const api::Subresource* sub = c.resource->subresource(c.info.subresource)) {
    // A Scale or Eviction has no columns of the object it belongs to.
    if (sub->kind == "Scale") {
      format.resource = scale_resource(*c.resource);
    } else if (sub->kind != c.resource->kind) {
      format.resource = {};
    }
  }
  format.now = now;
  return format;
}

Result<http::Response> computed_response(const Context& c, const registry::Listing& listing,
                                         WallTime now) {
  SKIFF_TRY(const ResponseFormat format, response_format(c, now));
  http::Buffers body;
  if (c.info.name.empty()) {
    SKIFF_TRY(body, encode_body(format, listing));
  } else if (listing.items.empty()) {
    return registry::not_found_error(*c.resource, c.info.name);
  } else {
    SKIFF_TRY(body, encode_body(format, listing.items.front()));
  }
  return http::Response::make(200, format.form.content_type(), std::move(body));
}

}  // namespace skiff::apiserver

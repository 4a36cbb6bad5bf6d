#include "skiff/controlplane/apiserver/zpages.hpp"

#include <algorithm>

#include "common/status.hpp"
#include "serializer/negotiation.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/diagnostics.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

struct ZPageFormat {
  std::optional<Encoding> encoding;  // empty: plain text
  std::string version;
};

Result<ZPageFormat> negotiate_zpage(std::string_view accept, std::string_view kind) {
  if (trim(accept).empty()) return ZPageFormat{};
  for (const MediaRange& range : parse_accept(accept)) {
    if (range.quality <= 0) continue;
    if (range.type == "text/plain" || range.type == "text/*" || range.type == "*/*") {
      return ZPageFormat{};
    }
    const std::string version(range.parameter("v"));
    if (range.parameter("g") != "config.k8s.io" || range.parameter("as") != kind ||
        (version != "v1beta1" && version != "v1alpha1")) {
      continue;
    }
    if (range.type == "application/json") return ZPageFormat{Encoding::json, version};
    if (range.type == "application/yaml") return ZPageFormat{Encoding::yaml, version};
  }
  return Error{Code::not_acceptable,
               "accept text/plain, or application/json or application/yaml with the parameters "
               "g=config.k8s.io;v=v1beta1;as=" +
                   std::string(kind)};
}

Value flagz_fields(const ZPages::Component& component) {
  Value flags = Value::object();
  for (const auto& [name, value] : component.flags()) flags.set(name, value);
  Value fields;
  api::edit<api::diagnosticsv1::Flagz>(fields).set_flags(api::MapView<std::string>(flags));
  return fields;
}

Value statusz_fields(const ZPages::Component& component, WallTime now) {
  const auto uptime = std::chrono::duration_cast<std::chrono::seconds>(now - component.started);
  Value fields;
  const auto status = api::edit<api::diagnosticsv1::Statusz>(fields);
  status.set_start_time(format_time(component.started));
  status.set_uptime_seconds(std::max<std::int64_t>(uptime.count(), 0));
  status.set_go_version("");
  status.set_binary_version(api::git_version().substr(1));
  status.set_emulation_version(api::release().text());
  status.set_paths(component.paths);
  return fields;
}

std::string zpage_lines(const Value& fields) {
  std::string text;
  for (const api::Member& field : fields.members()) {
    const Value& value = field.value;
    text += std::string(field.name) + ": ";
    text += (value.is_string() ? value.as_string() : api::to_json(value)) + "\n";
  }
  return text;
}

}  // namespace

Task<void> ZPages::handle(http::Request request, http::Exchange& exchange) {
  Result<http::Response> response = respond(request);
  exchange.respond(response ? std::move(*response) : status_response(response.error()));
  co_return;
}

Result<http::Response> ZPages::respond(const http::Request& request) const {
  const bool flagz = request.path == "/flagz";
  if (!flagz && request.path != "/statusz") return not_found_path();
  if (request.method != http::Method::get && request.method != http::Method::head) {
    return method_not_allowed();
  }
  const char* kind = flagz ? "Flagz" : "Statusz";
  SKIFF_TRY(const ZPageFormat format, negotiate_zpage(request.headers.get("Accept"), kind));
  const Value fields =
      flagz ? flagz_fields(component_) : statusz_fields(component_, clock_->wall());
  if (!format.encoding) {
    return http::Response::text(
        200, component_.name + " " + lower(kind) + "\nThe layout of this page can change.\n\n" +
                 zpage_lines(flagz ? api::diagnosticsv1::Flagz(fields).flags().json() : fields));
  }
  Value document;
  const auto object = api::edit<api::metav1::PartialObjectMetadata>(document);
  object.set_kind(kind).set_api_version("config.k8s.io/" + format.version);
  object.metadata().set_name(component_.name);
  for (const api::Member& field : fields.members()) document.set(field.name, field.value);
  http::Buffers body;
  body.emplace_back(api::to_json(document));
  const Form form{.encoding = *format.encoding};
  return http::Response::make(200, form.content_type(), encode_as(form, std::move(body)));
}

}  // namespace skiff::apiserver

#include "skiff/program/daemon/zpages.hpp"

#include <algorithm>

#include "skiff/api/editors/diagnostics.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/accept.hpp"
#include "skiff/program/daemon/process_metrics.hpp"

namespace skiff::daemon {
namespace {

using api::Value;

struct ZPageFormat {
  std::string media_type;  // empty: plain text
  std::string version;
};

Result<ZPageFormat> negotiate_zpage(std::string_view accept, std::string_view kind) {
  if (trim(accept).empty()) return ZPageFormat{};
  for (const http::MediaRange& range : http::parse_accept(accept)) {
    if (range.quality <= 0) continue;
    if (range.type == "text/plain" || range.type == "text/*" || range.type == "*/*") {
      return ZPageFormat{};
    }
    const std::string version(range.parameter("v"));
    if (range.parameter("g") != "config.k8s.io" || range.parameter("as") != kind ||
        (version != "v1beta1" && version != "v1alpha1")) {
      continue;
    }
    if (range.type == "application/json" || range.type == "application/yaml") {
      return ZPageFormat{range.type, version};
    }
  }
  return Error{Code::not_acceptable,
               "accept text/plain, or application/json or application/yaml with the parameters "
               "g=config.k8s.io;v=v1beta1;as=" +
                   std::string(kind)};
}

// A command can have a credential in its arguments, and a URL in its user information or query.
bool may_contain_credential(const cmdutil::Flags::Setting& flag) {
  if (flag.value_name == "TOKEN" || flag.value_name == "CMD") return !flag.value.empty();
  const bool url = flag.value_name.starts_with("URL") || flag.value.find("://") != flag.value.npos;
  return url && flag.value.find_first_of("@?") != flag.value.npos;
}

Value flagz_fields(std::vector<cmdutil::Flags::Setting> values) {
  std::ranges::sort(values, {}, &cmdutil::Flags::Setting::name);
  Value flags = Value::object();
  for (const auto& flag : values) {
    flags.set(flag.name, may_contain_credential(flag) ? "(redacted)" : flag.value);
  }
  Value fields;
  api::edit<api::diagnosticsv1::Flagz>(fields).set_flags(api::MapView<std::string>(flags));
  return fields;
}

Value statusz_fields(bool kubelet, WallTime now) {
  const auto uptime = std::chrono::duration_cast<std::chrono::seconds>(now - process_start_time());
  Value fields;
  const auto status = api::edit<api::diagnosticsv1::Statusz>(fields);
  status.set_start_time(format_time(process_start_time()));
  status.set_uptime_seconds(std::max<std::int64_t>(uptime.count(), 0));
  status.set_go_version("");
  status.set_binary_version(api::git_version().substr(1));
  status.set_emulation_version(api::release().text());
  using Paths = std::vector<std::string>;
  status.set_paths(kubelet
                       ? Paths{"/configz", "/flagz", "/healthz", "/metrics"}
                       : Paths{"/flagz", "/healthz", "/livez", "/metrics", "/readyz", "/version"});
  return fields;
}

http::Response zpage_response(int status, std::string_view media_type, const Value& document) {
  return http::Response::make(
      status, media_type,
      {media_type == "application/yaml" ? api::to_yaml(document) : api::to_json(document) + "\n"});
}

http::Response zpage_error(int code, const char* reason, const std::string& message) {
  Value document;
  const auto status =
      api::edit<api::metav1::Status>(document).set_kind("Status").set_api_version("v1");
  status.set_status("Failure").set_message(message).set_reason(reason).set_code(code);
  return zpage_response(code, "application/json", document);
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
  exchange.respond(respond(request));
  co_return;
}

http::Response ZPages::respond(const http::Request& request) const {
  const bool flagz = request.path == "/flagz";
  if (!flagz && request.path != "/statusz") return zpage_error(404, "NotFound", "no such page");
  if (request.method != http::Method::get && request.method != http::Method::head) {
    return zpage_error(405, "MethodNotAllowed", "this page is read-only");
  }
  const char* kind = flagz ? "Flagz" : "Statusz";
  const auto format = negotiate_zpage(request.headers.get("Accept"), kind);
  if (!format) return zpage_error(406, "NotAcceptable", format.error().message);
  const bool kubelet = component_ == Component::kubelet;
  const std::string name = kubelet ? "kubelet" : "apiserver";
  const Value fields = flagz ? flagz_fields(flags_()) : statusz_fields(kubelet, clock_->wall());
  if (format->media_type.empty()) {
    return http::Response::text(
        200, name + " " + lower(kind) + "\nThe layout of this page can change.\n\n" +
                 zpage_lines(flagz ? api::diagnosticsv1::Flagz(fields).flags().json() : fields));
  }
  Value document;
  const auto object = api::edit<api::metav1::PartialObjectMetadata>(document);
  object.set_kind(kind).set_api_version("config.k8s.io/" + format->version);
  object.metadata().set_name(name);
  for (const api::Member& field : fields.members()) document.set(field.name, field.value);
  return zpage_response(200, format->media_type, document);
}

}  // namespace skiff::daemon

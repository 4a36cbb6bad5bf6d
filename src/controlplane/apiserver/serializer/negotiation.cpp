#include "serializer/negotiation.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kProtobuf = "application/vnd.kubernetes.protobuf";
constexpr std::string_view kAccepted =
    "only the following media types are accepted: application/json, application/yaml";

std::optional<Encoding> encoding_of(std::string_view type) {
  if (type == "application/json" || type == "*/*" || type == "application/*" || type.empty()) {
    return Encoding::json;
  }
  if (type == "application/yaml") return Encoding::yaml;
  return std::nullopt;
}

std::optional<Form> form_of(const http::MediaRange& range, bool protobuf) {
  const std::string_view as = range.parameter("as");
  const std::optional<Encoding> encoding = (protobuf || !as.empty()) && range.type == kProtobuf
                                               ? Encoding::protobuf
                                               : encoding_of(range.type);
  if (!encoding) return std::nullopt;
  Form form;
  form.encoding = *encoding;
  form.pretty = range.parameter("pretty") == "1";
  const std::string_view stream = range.parameter("stream");
  if (!stream.empty() && (stream != "watch" || form.encoding == Encoding::yaml))
    return std::nullopt;
  if (as.empty() && range.parameter("g").empty() && range.parameter("v").empty()) return form;
  const bool beta = range.parameter("v") == "v1beta1";
  if (range.parameter("g") != "meta.k8s.io" || (range.parameter("v") != "v1" && !beta)) {
    return std::nullopt;
  }
  if (beta) form.meta_version = "meta.k8s.io/v1beta1";
  if (as == "Table") {
    if (form.encoding == Encoding::protobuf) return std::nullopt;
    form.shape = Shape::table;
  } else if (as == "PartialObjectMetadata") {
    form.shape = Shape::partial;
  } else if (as == "PartialObjectMetadataList") {
    form.shape = Shape::partial_list;
  } else {
    return std::nullopt;
  }
  return form;
}

bool wants_pretty(const http::Request& request) {
  if (!request.query.get("pretty").empty()) return http::is_on(request.query, "pretty");
  // These user agents indicate a human reader.
  const std::string_view agent = request.headers.get("User-Agent");
  return agent.starts_with("curl") || agent.starts_with("Wget") || agent.starts_with("Mozilla/5.0");
}

}  // namespace

std::string_view Form::content_type() const noexcept {
  if (encoding == Encoding::protobuf) return kProtobuf;
  return encoding == Encoding::json ? "application/json" : "application/yaml";
}

Result<Form> negotiate(const http::Request& request, bool transforms, bool protobuf) {
  const std::string_view accept = request.headers.get("Accept");
  std::optional<Form> form;
  if (accept.empty() || accept == "application/json" || accept == "*/*") {
    form.emplace();
  } else {
    for (const http::MediaRange& range : http::parse_accept(accept)) {
      form = form_of(range, protobuf);
      if (form && !transforms && form->shape != Shape::object) form.reset();
      if (form) break;
    }
  }
  if (!form) {
    std::string accepted(kAccepted);
    if (protobuf) accepted += ", " + std::string(kProtobuf);
    return Error{Code::not_acceptable, std::move(accepted)};
  }
  form->pretty = form->pretty || wants_pretty(request);
  return *form;
}

Result<Encoding> body_encoding(const http::Request& request) {
  std::string_view header = request.headers.get("Content-Type");
  const std::string_view given = trim(next_token(header, ';'));
  if (given == "application/json") return Encoding::json;  // fast path
  const auto encoding = encoding_of(lower(given));
  if (encoding && !given.ends_with('*')) return *encoding;
  return Error{Code::unsupported_media,
               "the body of the request was in an unknown format - accepted media types include: "
               "application/json, application/yaml, application/vnd.kubernetes.protobuf"};
}

}  // namespace skiff::apiserver

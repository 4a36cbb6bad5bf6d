#include "serializer/negotiation.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kProtobuf = "application/vnd.kubernetes.protobuf";
constexpr std::string_view kAccepted =
    "only the following media types are accepted: application/json, application/yaml";

// Removes the text up to and including `separator` from `rest`, and returns that part trimmed.
std::string_view next_part(std::string_view& rest, char separator) {
  return trim(next_token(rest, separator));
}

MediaRange parse_range(std::string_view text) {
  MediaRange range;
  range.type = lower(next_part(text, ';'));
  while (!text.empty()) {
    std::string_view parameter = next_part(text, ';');
    const std::string name = lower(next_part(parameter, '='));
    std::string_view value = trim(parameter);
    if (value.size() >= 2 && value.front() == '"' && value.back() == '"') {
      value = value.substr(1, value.size() - 2);
    }
    if (name == "q") {
      double q = 1;
      std::from_chars(value.data(), value.data() + value.size(), q);
      range.quality = q;
    } else if (!name.empty()) {
      range.parameters.emplace_back(name, std::string(value));
    }
  }
  return range;
}

std::optional<Encoding> encoding_of(std::string_view type) {
  if (type == "application/json" || type == "*/*" || type == "application/*" || type.empty()) {
    return Encoding::json;
  }
  if (type == "application/yaml" || type == "application/x-yaml" || type == "text/yaml") {
    return Encoding::yaml;
  }
  return std::nullopt;
}

std::optional<Form> form_of(const MediaRange& range, bool protobuf) {
  const std::optional<Encoding> encoding =
      protobuf && range.type == kProtobuf ? Encoding::protobuf : encoding_of(range.type);
  if (!encoding) return std::nullopt;
  Form form;
  form.encoding = *encoding;
  const std::string_view as = range.parameter("as");
  if (as.empty()) return form;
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

std::string_view MediaRange::parameter(std::string_view name) const noexcept {
  for (const auto& [key, value] : parameters) {
    if (key == name) return value;
  }
  return {};
}

std::vector<MediaRange> parse_accept(std::string_view header) {
  std::vector<MediaRange> ranges;
  while (!header.empty() && ranges.size() < 64) {
    const std::string_view one = next_part(header, ',');
    if (!one.empty()) ranges.push_back(parse_range(one));
  }
  std::stable_sort(ranges.begin(), ranges.end(),
                   [](const MediaRange& a, const MediaRange& b) { return a.quality > b.quality; });
  return ranges;
}

Result<Form> negotiate(const http::Request& request, bool transforms, bool protobuf) {
  const std::string_view accept = request.headers.get("Accept");
  std::optional<Form> form;
  if (accept.empty() || accept == "application/json" || accept == "*/*") {
    form.emplace();
  } else {
    for (const MediaRange& range : parse_accept(accept)) {
      if (range.quality > 0) form = form_of(range, protobuf);
      if (form && !transforms && form->shape != Shape::object) form.reset();
      if (form) break;
    }
  }
  if (!form) {
    std::string accepted(kAccepted);
    if (protobuf) accepted += ", " + std::string(kProtobuf);
    return Error{Code::not_acceptable, std::move(accepted)};
  }
  form->pretty = wants_pretty(request);
  return *form;
}

Result<Encoding> body_encoding(const http::Request& request) {
  std::string_view header = request.headers.get("Content-Type");
  const std::string_view given = next_part(header, ';');
  if (given == "application/json") return Encoding::json;  // fast path
  const auto encoding = encoding_of(lower(given));
  if (encoding && !given.ends_with('*')) return *encoding;
  return Error{Code::unsupported_media,
               "the body of the request was in an unknown format - accepted media types include: "
               "application/json, application/yaml, application/vnd.kubernetes.protobuf"};
}

}  // namespace skiff::apiserver

// The parsers of this module accept what the Go libraries of Kubernetes accept.
#include <re2/re2.h>

#include "formats/formats.hpp"
#include "formats/openapi.hpp"
#include "formats/request_uri.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/api/request_text.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "support/go_verdicts.hpp"

namespace skiff::api::go_libraries_test {

using test::check_go_verdicts;
using test::kRefused;

std::string sorted_json(const Result<Value>& v) {
  return v ? to_json(with_sorted_keys(*v)) : kRefused;
}

TEST_CASE("as in Go: JSON") {
  check_go_verdicts("json", [](const std::string& text) {
    return sorted_json(parse_json(replace_invalid_utf8(text)));  // as for a request's body
  });
}

TEST_CASE("as in Go: typed fields") {
  const std::map<std::string_view, std::pair<std::string, std::string>> fields = {
      {"time", {"apimachinery.pkg.apis.meta.v1.ObjectMeta", "deletionTimestamp"}},
      {"microtime", {"api.coordination.v1.LeaseSpec", "renewTime"}},
      {"quantity", {"api.core.v1.EmptyDirVolumeSource", "sizeLimit"}},
      {"bytes", {"api.admissionregistration.v1.WebhookClientConfig", "caBundle"}},
      {"int32", {"api.coordination.v1.LeaseSpec", "leaseTransitions"}},
      {"intstr", {"api.core.v1.ServicePort", "targetPort"}}};
  check_go_verdicts("json_fields", [&](std::string_view text) -> std::string {
    const auto& [type, name] = fields.at(next_token(text, ' '));
    auto doc = parse_json(fmt::format("{{\"{}\":{}}}", name, text));
    if (!doc || !decode(*find_type("io.k8s." + type), *doc, nullptr)) return kRefused;
    return to_json((*doc)[name]);
  });
}

TEST_CASE("as in Go: YAML") {
  for (const char* library : {"yaml", "yaml_scalars"}) {
    check_go_verdicts(library, [](const std::string& text) {
      std::vector<std::string> duplicates;
      const auto parsed = parse_yaml_request(text, &duplicates);
      return sorted_json(parsed) + (parsed && !duplicates.empty() ? " repeated" : "");
    });
  }
  check_go_verdicts("yaml_streams", [](const std::string& text) {
    const auto documents = parse_yaml_stream(text);
    return documents ? sorted_json(Value::array(*documents)) : kRefused;
  });
  check_go_verdicts("yaml_output",
                    [](const std::string& json) { return to_yaml(parse_json(json).value()); });
}

TEST_CASE("as in Go: durations") {
  check_go_verdicts("durations", [](const std::string& text) {
    const auto show = [](const auto& d) { return d ? std::to_string(d->count()) : kRefused; };
    return show(parse_go_duration(text)) + " " + show(parse_openapi_duration(text));
  });
}

TEST_CASE("as in Go: quantities") {
  check_go_verdicts("quantities", [](const std::string& text) -> std::string {
    const auto q = Quantity::parse(text);
    if (!q) return kRefused;
    std::string out = *Quantity::canonicalize(text);
    out += " " + (*q + Quantity::milli(1500)).to_string();
    if (!q->negative() && *q < Quantity::of(1'000'000'000'000'000))
      out += fmt::format(" {} {}", q->value(), q->milli_value());
    return out;
  });
}

TEST_CASE("as in Go: base64") {
  check_go_verdicts("base64", [](const std::string& text) {
    const auto bytes = base64_decode(text);
    return bytes ? base64_encode(*bytes) : bytes.error().message;
  });
}

TEST_CASE("as in Go: IP addresses and CIDRs") {
  check_go_verdicts("addresses", [](const std::string& text) -> std::string {
    if (text.find('/') != text.npos)
      return network_errors(text).empty() ? Prefix::parse(text)->to_string() + " true"
                                          : "refused false";
    const auto address = IpAddress::parse(text);
    return fmt::format("{} {}", address ? address->to_string() : kRefused, ip_errors(text).empty());
  });
}

bool is_webhook_url(const std::string& url) {
  const Resource& resource =
      *find_resource("admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations");
  const Value webhook = Value::object({{"clientConfig", Value::object({{"url", url}})}});
  FieldErrors errors;
  validate(resource, Value::object({{"webhooks", Value::array({webhook})}}), nullptr, "", errors);
  return std::ranges::none_of(errors.causes(), [](const Cause& cause) {
    return cause.field.starts_with("webhooks[0].clientConfig");
  });
}

TEST_CASE("as in Go: URLs") {
  check_go_verdicts("urls", [](const std::string& text) {
    const auto uri = RequestUri::parse(text);
    return fmt::format("{} {}",
                       !uri                ? kRefused
                       : uri->host.empty() ? "path"
                                           : "host",
                       is_webhook_url(text));
  });
}

TEST_CASE("as in Go: the formats of OpenAPI") {
  check_go_verdicts("email", [](const std::string& text) {
    return fmt::format("{}", has_openapi_format("email", text));
  });
  check_go_verdicts("formats", [](std::string_view text) {
    const std::string_view format = next_token(text, ' ');
    return fmt::format("{}", has_openapi_format(format, text));
  });
}

TEST_CASE("as in Go: regular expressions") {
  check_go_verdicts("regexp", [](std::string_view text) -> std::string {
    const Regex regex(next_token(text, '\n'), RegexUse::schema);
    if (!regex.get()) return kRefused;
    const std::string subject(text);
    re2::StringPiece found;
    if (!regex.get()->Match(subject, 0, subject.size(), RE2::UNANCHORED, &found, 1)) return "[]";
    return fmt::format("[{} {}]", found.data() - subject.data(),
                       found.data() + found.size() - subject.data());
  });
}

TEST_CASE("as in Go: JSONPath") {
  check_go_verdicts("jsonpath", [](std::string_view text) -> std::string {
    const Value document = parse_json(next_token(text, '\n')).value();
    const auto path = JsonPath::parse(fmt::format("{{{}}}", text));
    if (!path) return kRefused;
    const auto values = path->evaluate(document);
    if (!values) return "fails";
    std::vector<std::string> found;
    for (const Value* value : *values) found.push_back(sorted_json(*value));
    if (text.find(".*") != text.npos || text.find("..") != text.npos) std::ranges::sort(found);
    return join(found, " ");
  });
}

}  // namespace skiff::api::go_libraries_test

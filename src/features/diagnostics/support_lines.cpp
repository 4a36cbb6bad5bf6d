#include "support_lines.hpp"

#include <fmt/format.h>
#include <re2/re2.h>

#include "skiff/lib/base/text.hpp"

namespace skiff::diagnostics {
namespace {

// The fields of log entries whose values are names, numbers or skiff's own files.
constexpr const char* kLogFields =
    "addon|apiservice|bridge|bytes|certificate|cidr|clusterCIDR|component|connections|container|"
    "count|crd|digest|directory|driver|duration|expires|file|id|index|interface|kind|kubeconfig|"
    "last_index|layer|leader|method|name|namespace|next_renewal|node|object|offset|peak_bytes|pid|"
    "pod|podCIDR|podCIDRs|pods|policy|port|resource|revision|sandbox|seconds|service|socket|status|"
    "term|uid|verb|version|volume|webhook";
// The labels of metrics whose values are names, or come from a fixed set.
constexpr const char* kMetricLabels =
    "code|component|container|container_type|controller|decision|error_type|exit_code|file|"
    "flow_schema|git_version|group|le|method|mode|name|namespace|node|operation|operation_name|"
    "operation_type|pod|policy|policy_level|policy_version|priority_level|quantile|reason|rejected|"
    "request_operation|resource|result|scope|server|stage|status|subresource|type|verb|version";
// The inside of a string in double quotes.
constexpr const char* kQuotedText = R"((?:[^"\\]|\\.)*)";

template <class Filter>
std::string filter_lines(std::string_view text, const Filter& filter) {
  std::string out;
  for (const std::string_view line : split_nonempty(text, "\n")) {
    out += filter(std::string(line)) + '\n';
  }
  return out;
}

// Reverses the quoting of a log field or a label, for PublicText.
std::string without_escapes(std::string value) {
  static const RE2 line_break(R"(\\n)");
  static const RE2 escape(R"(\\(.))");
  RE2::GlobalReplace(&value, line_break, " ");
  RE2::GlobalReplace(&value, escape, R"(\1)");
  return value;
}

// `fields` is " KEY=VALUE" any number of times.
std::string harmless_fields(re2::StringPiece fields, const PublicText& text) {
  static const RE2 field(fmt::format(R"re( (\w+)=(?:"({})"|(\S*)))re", kQuotedText));
  static const RE2 listed(kLogFields);
  std::string out, key, quoted, plain;
  while (RE2::Consume(&fields, field, &key, &quoted, &plain)) {
    if (!plain.empty() && RE2::FullMatch(key, listed)) {
      out += fmt::format(" {}={}", key, plain);
    } else {
      const std::string value = text.filter(without_escapes(quoted) + plain);
      out += fmt::format(" {}={:?}", text.is_phrase(key) ? key : kOmitted, value);
    }
  }
  return out;
}

std::string harmless_log_line(const std::string& line, const PublicText& text) {
  static const RE2 entry(fmt::format(
      R"((.*?)(\d{{4}}-[\d-]+T[\d:.]+Z (?:DEBUG|INFO |WARN |ERROR) [a-z][a-z0-9-]*: )(.*?))"
      R"(((?: \w+=(?:"{}"|\S*))*))",
      kQuotedText));
  std::string prefix, head, message, fields;
  if (!RE2::FullMatch(line, entry, &prefix, &head, &message, &fields)) return text.filter(line);
  // What looks like a field may be a part of a message that quotes something.
  const std::string rest = text.is_phrase(message) ? message + harmless_fields(fields, text)
                                                   : text.filter(without_escapes(message + fields));
  return (prefix.empty() ? "" : text.filter(prefix) + ' ') + head + rest;
}

std::string harmless_metric_line(const std::string& line, const PublicText& text) {
  static const RE2 type(R"(# TYPE [\w:]+ [a-z]+)");
  static const RE2 help(R"((# HELP [\w:]+ )(.*))");
  static const RE2 sample(R"(([\w:]+)(?:\{(.*)\})?( (?:[\d.e+-]+|[+-]Inf|NaN)))");
  static const RE2 label(fmt::format(R"re((\w+)="({})",?)re", kQuotedText));
  static const RE2 listed(kMetricLabels);
  if (RE2::FullMatch(line, type)) return line;
  std::string name, rest, number;
  if (RE2::FullMatch(line, help, &name, &rest)) return name + text.filter(rest);
  if (!RE2::FullMatch(line, sample, &name, &rest, &number)) return text.filter(line);
  std::vector<std::string> labels;
  std::string key, value;
  for (re2::StringPiece left(rest); RE2::Consume(&left, label, &key, &value);) {
    if (!RE2::FullMatch(key, listed)) value = text.filter(value);
    labels.push_back(fmt::format("{}=\"{}\"", key, value));
  }
  return labels.empty() ? name + number
                        : fmt::format("{}{{{}}}{}", name, join(labels, ","), number);
}

}  // namespace

std::string harmless_log(std::string_view log, const PublicText& text) {
  return filter_lines(log, [&](const std::string& line) { return harmless_log_line(line, text); });
}

std::string harmless_metrics(std::string_view metrics, const PublicText& text) {
  return filter_lines(metrics,
                      [&](const std::string& line) { return harmless_metric_line(line, text); });
}

std::string harmless_checks(std::string_view checks, const PublicText& text) {
  static const RE2 check(R"((\[[+-]\][\w/-]+ (?:ok|failed: ?)|\w+ check (?:passed|failed))(.*))");
  return filter_lines(checks, [&](const std::string& line) {
    std::string result, cause;
    if (!RE2::FullMatch(line, check, &result, &cause)) return text.filter(line);
    return result + text.filter(cause);
  });
}

}  // namespace skiff::diagnostics

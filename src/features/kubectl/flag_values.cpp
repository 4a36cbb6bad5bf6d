#include "skiff/features/kubectl/flag_values.hpp"

#include <algorithm>

#include "skiff/api/quantity.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"

namespace skiff::kubectl {

Result<KeyValue> KeyValue::parse(std::string_view text) {
  const std::size_t equals = text.find('=');
  if (equals == text.npos || equals == 0) return bad_request("expected KEY=VALUE");
  return KeyValue{std::string(text.substr(0, equals)), std::string(text.substr(equals + 1))};
}

Result<TcpPort> TcpPort::parse(std::string_view text) {
  TcpPort out{std::string(text)};
  std::ranges::replace(out.name, ':', '-');
  const std::string_view port = next_token(text, ':');
  SKIFF_TRY(out.number, cmdutil::kPortNumber(port));
  SKIFF_TRY(out.target, parse_int_or_string(text.empty() ? port : text));
  return out;
}

Result<RoutingRule> RoutingRule::parse(std::string_view text) {
  RoutingRule out;
  out.host = next_token(text, '/');
  out.path = fmt::format("/{}", next_token(text, '='));
  out.service = next_token(text, ':');
  const std::string_view port = next_token(text, ',');
  out.tls = !text.empty();
  if (out.service.empty() || port.empty() || (out.tls && next_token(text, '=') != "tls")) {
    return bad_request("expected HOST/PATH=SERVICE:PORT[,tls[=SECRET]]");
  }
  out.secret = text;
  out.prefix = out.path.ends_with('*');
  if (out.prefix) out.path.pop_back();
  SKIFF_TRY(out.port, parse_int_or_string(port));
  return out;
}

Result<WaitCondition> WaitCondition::parse(std::string_view text) {
  if (iequals(text, "delete")) return WaitCondition{Type::deleted};
  if (iequals(text, "create")) return WaitCondition{Type::created};
  const std::string_view kind = next_token(text, '=');
  if (iequals(kind, "condition") && !text.empty()) {
    const bool has_value = text.find('=') != text.npos;
    const std::string condition(next_token(text, '='));
    return WaitCondition{Type::condition, condition, std::string(has_value ? text : "true")};
  }
  // The path may have equal signs of its own, in filters.
  const std::size_t end =
      text.find('=', text.starts_with('{') ? text.find('}') : text.rfind(']') + 1);
  if (kind != "jsonpath" || end == 0 || text.empty()) {
    return bad_request(
        "expected delete, create, condition=NAME[=VALUE] or jsonpath={PATH}[=VALUE]");
  }
  WaitCondition out{Type::path};
  SKIFF_TRY(out.path, parse_field_path(text.substr(0, end)));
  if (end != text.npos) out.value = trim(text.substr(end + 1), "'\"");
  if (out.value == "") return bad_request("expected a value after the equal sign");
  return out;
}

Result<Patterns> Patterns::parse(std::string_view text) {
  Patterns out;
  for (const std::string_view pattern : split_nonempty(text, ",")) {
    out.all.push_back(std::make_shared<api::Regex>(pattern, api::RegexUse::byte_route));
    if (out.all.back()->get() == nullptr) return bad_request(out.all.back()->error());
  }
  return out;
}

bool Patterns::match(std::string_view text) const {
  return std::ranges::any_of(all, [&](const auto& regex) { return regex->partial_match(text); });
}

Result<api::Value> parse_key_values(std::string_view text) {
  api::Value out = api::Value::object();
  for (const std::string_view part : split_nonempty(text, ",")) {
    const Result<KeyValue> pair = KeyValue::parse(part);
    if (!pair) return bad_request(fmt::format("unexpected label spec: {}", part));
    out.set(pair->key, pair->value);
  }
  return out;
}

Result<api::Value> parse_int_or_string(std::string_view text) {
  if (text.find_first_not_of("0123456789") != text.npos) return api::Value(text);
  SKIFF_TRY(const std::int32_t number, cmdutil::parse_flag<std::int32_t>(text));
  return api::Value(number);
}

Result<api::NamespacedName> parse_account(std::string_view text) {
  const std::string ns(next_token(text, ':'));
  if (text.empty()) return bad_request("expected NAMESPACE:NAME");
  return api::NamespacedName{ns, std::string(text)};
}

Result<api::JsonPath> parse_field_path(std::string_view text) {
  if (text.starts_with('{') && text.ends_with('}')) text = text.substr(1, text.size() - 2);
  const bool complete = text.starts_with('.') || text.starts_with('[');
  return api::JsonPath::parse(fmt::format("{}{}", complete ? "" : ".", text));
}

Result<std::string> parse_path_prefix(std::string_view text) {
  if (!text.starts_with('/')) return bad_request("must start with /");
  return fmt::format("{}{}", text, text.ends_with('/') ? "" : "/");
}

Result<api::Value> parse_metric_target(std::string_view unit, std::string_view text) {
  if (parse_integer(text)) return api::Value(fmt::format("{}{}", text, unit));
  if (const auto percent = parse_integer(trim(text, "%"))) return api::Value(*percent);
  if (!api::Quantity::parse(text)) return bad_request("expected a percentage or a quantity");
  return api::Value(text);
}

}  // namespace skiff::kubectl

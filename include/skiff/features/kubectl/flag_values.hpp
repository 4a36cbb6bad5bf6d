// The structured values of kubectl's flags. All parsers fail with bad_request.
#pragma once

#include "skiff/api/json_path.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/regex.hpp"

namespace skiff::kubectl {

// KEY=VALUE
struct KeyValue {
  std::string key, value;
  static Result<KeyValue> parse(std::string_view text);
};

// PORT[:TARGET]
struct TcpPort {
  std::string name;
  std::uint16_t number = 0;
  api::Value target;
  static Result<TcpPort> parse(std::string_view text);
};

// HOST/PATH[*]=SERVICE:PORT[,tls[=SECRET]]
struct RoutingRule {
  std::string host, path, service, secret;
  api::Value port;
  bool prefix = false, tls = false;
  static Result<RoutingRule> parse(std::string_view text);
};

// delete, create, condition=NAME[=VALUE] or jsonpath={PATH}[=VALUE]
struct WaitCondition {
  enum class Type : std::uint8_t { deleted, created, condition, path };
  Type type = Type::condition;
  std::string name;                  // of the condition
  std::optional<std::string> value;  // empty: the path only has to exist
  api::JsonPath path = {};
  static Result<WaitCondition> parse(std::string_view text);
};

// Regular expressions, separated by commas.
struct Patterns {
  std::vector<std::shared_ptr<const api::Regex>> all;
  static Result<Patterns> parse(std::string_view text);
  bool match(std::string_view text) const;
};

// Parses "a=b,c=d" into an object.
Result<api::Value> parse_key_values(std::string_view text);
// A number if `text` has only digits.
Result<api::Value> parse_int_or_string(std::string_view text);
// NAMESPACE:NAME
Result<api::NamespacedName> parse_account(std::string_view text);
// A JSONPath whose braces and first dot are optional.
Result<api::JsonPath> parse_field_path(std::string_view text);
// An absolute path. The result ends with a slash.
Result<std::string> parse_path_prefix(std::string_view text);
// Returns a number for a percentage, and a string for a quantity, which is in `unit` by default.
Result<api::Value> parse_metric_target(std::string_view unit, std::string_view text);

}  // namespace skiff::kubectl

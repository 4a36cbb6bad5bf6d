#include "cel/formatting.hpp"

#include <cmath>

#include "cel/functions.hpp"
#include "codec/yaml_scalar.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

std::string double_text(double d) {
  if (std::isfinite(d)) return go_float_text(d, false);
  return std::isnan(d) ? "NaN" : d > 0 ? "+Inf" : "-Inf";
}

// As Go's %q, which differs from fmt's debug format only in what that writes as \xNN.
std::string go_quoted(std::string_view text) {
  const std::string quoted = fmt::format("{:?}", text);
  std::string out;
  for (std::string_view rest = quoted; !rest.empty();) {
    const std::size_t length = rest.starts_with("\\x") ? 4 : rest.starts_with('\\') ? 2 : 1;
    const int code = length == 4 ? 16 * hex_digit(rest[2]) + hex_digit(rest[3]) : 0;
    if (code >= '\a' && code <= '\r')
      out.append({'\\', "abtnvfr"[code - '\a']});
    else
      out += code >= 0x80 ? fmt::format("\\u{:04x}", code) : rest.substr(0, length);
    rest.remove_prefix(length);
  }
  return out;
}

Result<std::string> plain_text(const Data& d);

// An element of a list or map looks like a literal.
Result<std::string> element_text(const Data& d) {
  if (const auto* number = d.get<double>())
    return std::isfinite(*number) ? fmt::format("{:.6f}", *number)
                                  : go_quoted(double_text(*number));
  SKIFF_TRY(const std::string text, plain_text(d));
  charge_text(text.size());
  if (d.is<std::string>()) return go_quoted(text);
  if (d.is<Bytes>()) return "b" + go_quoted(text);
  if (d.is<Timestamp>()) return "timestamp(\"" + text + "\")";
  if (d.is<DurationValue>()) return "duration(\"" + text + "\")";
  return text;
}

Result<std::string> map_text(const Data& map) {
  std::map<std::string, std::string> sorted;
  for (const Entry& e : entries_of(map)) {
    const bool is_key = e.key.is<std::string>() || e.key.is<bool>() || e.key.is<std::int64_t>() ||
                        e.key.is<Unsigned>();
    if (!is_key) return clause_error('s', "a map with keys of type " + type_name(e.key));
    SKIFF_TRY(const std::string key, element_text(e.key));
    SKIFF_TRY(sorted[key], element_text(e.value));
  }
  std::vector<std::string> parts;
  for (const auto& [key, value] : sorted) parts.push_back(key + ":" + value);
  return "{" + skiff::join(parts, ", ") + "}";
}

Result<std::string> plain_text(const Data& d) {
  if (d.is_null()) return std::string("null");
  if (const auto* type = d.get<TypeName>()) return type->value;
  if (is_map(d)) return map_text(d);
  if (!is_list(d)) return scalar_text(d);
  std::vector<std::string> parts;
  for (const Data& item : items_of(d)) {
    SKIFF_TRY(parts.emplace_back(), element_text(item));
  }
  return "[" + skiff::join(parts, ", ") + "]";
}

// Numbers are written for the locale en-US: 1,234.50 and 1.234500×10⁰³.
std::string with_separators(std::string text) {
  const std::size_t first = text.starts_with('-') ? 1 : 0;
  for (std::size_t at = std::min(text.find('.'), text.size()); at > first + 3;)
    text.insert(at -= 3, ",");
  return text;
}

std::string with_superscript(const std::string& text) {
  constexpr std::string_view kDigits[] = {"⁰", "¹", "²", "³", "⁴", "⁵", "⁶", "⁷", "⁸", "⁹"};
  const std::size_t e = text.find('e');
  std::string out = text.substr(0, e) + "×10" + (text[e + 1] == '-' ? "⁻" : "");
  for (const char digit : text.substr(e + 2)) out += kDigits[digit - '0'];
  return out;
}

// cel-go passes the precision of %e as the width.
Result<std::string> decimal_text(const Format::Clause& clause, const Data& d) {
  const auto* name = d.get<std::string>();
  const bool is_special = name && (*name == "NaN" || *name == "Infinity" || *name == "-Infinity");
  if (!is_special && !d.is<double>()) return clause_error(clause.verb, type_name(d));
  const double number = is_special ? std::strtod(name->c_str(), nullptr) : *d.get<double>();
  const double shown = number == 0 ? 0 : number;  // never -0
  std::string text = std::isnan(number) ? "NaN" : number > 0 ? "∞" : "-∞";
  if (clause.verb == 'f')
    return std::isfinite(number) ? with_separators(fmt::format("{:.{}f}", shown, clause.precision))
                                 : text;
  if (std::isfinite(number)) text = with_superscript(fmt::format("{:.6e}", shown));
  const auto width = static_cast<std::size_t>(clause.precision);
  return std::string(width - std::min(width, character_count(text)), ' ') + text;
}

Result<std::string> clause_text(const Format::Clause& clause, const Data& d) {
  const char verb = clause.verb;
  if (verb == 's') return plain_text(d);
  if (verb == 'f' || verb == 'e') return decimal_text(clause, d);
  const std::string spec = std::string("{:") + verb + "}";
  if (const auto* i = d.get<std::int64_t>()) return fmt::format(fmt::runtime(spec), *i);
  if (const auto* u = d.get<Unsigned>()) return fmt::format(fmt::runtime(spec), u->value);
  if (verb == 'b' && d.is<bool>()) return std::string(*d.get<bool>() ? "1" : "0");
  const std::string* bytes = d.is<Bytes>() ? &d.get<Bytes>()->value : d.get<std::string>();
  if (!bytes || (verb != 'x' && verb != 'X')) return clause_error(verb, type_name(d));
  return verb == 'x' ? to_hex(*bytes) : upper(to_hex(*bytes));
}

}  // namespace

Result<std::string> scalar_text(const Data& d) {
  if (const auto* text = d.get<std::string>()) return *text;
  if (const auto* b = d.get<bool>()) return std::string(*b ? "true" : "false");
  if (const auto* i = d.get<std::int64_t>()) return fmt::to_string(*i);
  if (const auto* u = d.get<Unsigned>()) return fmt::to_string(u->value);
  if (const auto* number = d.get<double>()) return double_text(*number);
  if (const auto* duration = d.get<DurationValue>()) return format_cel_duration(*duration);
  if (const auto* time = d.get<Timestamp>()) return format_timestamp(*time);
  const auto* bytes = d.get<Bytes>();
  if (!bytes) return no_overload();
  if (is_utf8(bytes->value)) return bytes->value;
  return evaluation_error("invalid UTF-8 in bytes, cannot convert to string");
}

std::optional<std::int64_t> parse_signed(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  return parse_integer(text);
}

Result<Format> parse_format(std::string_view text) {
  constexpr int kMaxPrecision = 1000;
  Format out;
  while (!text.empty()) {
    const std::size_t plain = text.starts_with("%%") ? 1 : std::min(text.find('%'), text.size());
    out.after += text.substr(0, plain);
    text.remove_prefix(text.starts_with("%%") ? 2 : plain);
    if (plain != 0) continue;
    charge_elements(1);
    Format::Clause clause{.before = std::exchange(out.after, "")};
    text.remove_prefix(1);
    if (text.starts_with('.')) {
      const std::size_t end = std::min(text.find_first_not_of("0123456789", 1), text.size());
      const auto precision = parse_integer<int>(text.substr(1, end - 1));
      if (!precision) return evaluation_error("could not parse the precision of a clause");
      clause.precision = std::min(*precision, kMaxPrecision);
      text.remove_prefix(end);
    }
    if (text.empty()) return evaluation_error("unexpected end of string");
    clause.verb = text.front();
    if (std::string_view("sdfebxXo").find(clause.verb) == std::string_view::npos)
      return evaluation_error(
          fmt::format("unrecognized formatting clause {:?}", text.substr(0, 1)));
    text.remove_prefix(1);
    out.clauses.push_back(std::move(clause));
  }
  return out;
}

Result<std::string> apply_format(const Format& format, std::span<const Data> values) {
  std::string out;
  for (std::size_t i = 0; i < format.clauses.size(); ++i) {
    if (i == values.size()) return evaluation_error(fmt::format("index {} out of range", i));
    SKIFF_TRY(const std::string text, clause_text(format.clauses[i], values[i]));
    charge_text(text.size());
    out.append(format.clauses[i].before).append(text);
  }
  return out + format.after;
}

bool formats_kind(char verb, Kind kind) {
  if (kind == Kind::dyn) return true;
  if (verb == 's') return kind != Kind::object && kind != Kind::optional;
  if (verb == 'f' || verb == 'e') return kind == Kind::number || kind == Kind::string;
  if (kind == Kind::string || kind == Kind::bytes) return verb == 'x' || verb == 'X';
  return kind == Kind::integer || kind == Kind::uinteger || (kind == Kind::boolean && verb == 'b');
}

Error clause_error(char verb, std::string_view type) {
  return evaluation_error(fmt::format("error during formatting: %{} cannot show {}", verb, type));
}

}  // namespace skiff::api::cel

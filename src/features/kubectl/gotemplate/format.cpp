// Formats values as Go's package fmt does.
#include <algorithm>
#include <charconv>
#include <cmath>

#include "gotemplate/syntax.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl::gotemplate {
namespace {

using api::Value;

constexpr int kMaxWidth = 10'000;  // and precision

// One "%-8.2f".
struct Directive {
  std::string flags;
  int width = 0;
  int precision = -1;
  char verb = 'v';

  bool has(char flag) const { return flags.find(flag) != std::string::npos; }
  bool is(std::string_view verbs) const { return verbs.find(verb) != std::string_view::npos; }
};

bool starts_character(char c) { return (c & 0xC0) != 0x80; }

std::string padded(const Directive& d, std::string text, std::size_t sign_length = 0) {
  const auto missing = d.width - std::ranges::count_if(text, starts_character);
  if (missing <= 0) return text;
  const auto count = static_cast<std::size_t>(missing);
  if (d.has('-')) return text.append(count, ' ');
  return d.has('0') ? text.insert(sign_length, count, '0') : text.insert(0, count, ' ');
}

std::string with_sign(const Directive& d, bool negative, const std::string& digits) {
  const std::string sign = negative ? "-" : d.has('+') && !d.is("v") ? "+" : d.has(' ') ? " " : "";
  return padded(d, sign + (d.is("XEG") ? upper(digits) : digits), sign.size());
}

std::string go_quoted(std::string_view text) {
  constexpr std::string_view kEscaped = "\a\b\f\n\r\t\v\\\"";
  std::string out = "\"";
  for (const char c : text) {
    if (const std::size_t at = kEscaped.find(c); at != std::string_view::npos) {
      out += {'\\', "abfnrtv\\\""[at]};
    } else {
      out += (c & 0xE0) == 0 || c == 0x7F ? fmt::format("\\x{:02x}", int{c}) : std::string(1, c);
    }
  }
  return out + '"';
}

std::string format_string(const Directive& d, std::string_view text) {
  int characters = 0;
  const auto end = std::ranges::find_if(
      text, [&](char c) { return starts_character(c) && characters++ == d.precision; });
  text = {text.begin(), end};
  if (d.is("xX")) return padded(d, d.is("X") ? upper(to_hex(text)) : to_hex(text));
  return padded(d, d.is("q") ? go_quoted(text) : std::string(text));
}

std::string format_integer(const Directive& d, std::int64_t n) {
  if (d.is("c")) return padded(d, utf8_of(static_cast<std::uint32_t>(n)));
  const auto bits = static_cast<std::uint64_t>(n);
  const int base = d.is("xX") ? 16 : d.is("o") ? 8 : d.is("b") ? 2 : 10;
  char buffer[64];
  std::string digits(buffer,
                     std::to_chars(buffer, std::end(buffer), n < 0 ? -bits : bits, base).ptr);
  if (std::ssize(digits) < d.precision) {
    digits.insert(0, static_cast<std::size_t>(d.precision) - digits.size(), '0');
  }
  return with_sign(d, n < 0, digits);
}

std::string format_float(const Directive& d, double value) {
  const double magnitude = std::fabs(value);
  const int precision = d.precision < 0 ? 6 : d.precision;
  if (d.is("fF")) return with_sign(d, value < 0, fmt::format("{:.{}f}", magnitude, precision));
  if (d.is("eE")) return with_sign(d, value < 0, fmt::format("{:.{}e}", magnitude, precision));
  if (d.precision >= 0)
    return with_sign(d, value < 0, fmt::format("{:.{}g}", magnitude, precision));
  const bool fixed = magnitude == 0 || (magnitude >= 1e-4 && magnitude < 1e6);
  const auto style = fixed ? std::chars_format::fixed : std::chars_format::scientific;
  char buffer[64];
  return with_sign(d, value < 0,
                   {buffer, std::to_chars(buffer, std::end(buffer), magnitude, style).ptr});
}

// Appends `v`. A directive applies to each element of a list or map.
void append(std::string& out, const Directive& d, const Value& v, bool nested = false) {
  if (out.size() > kMaxTextBytes) return;
  if (d.is("T")) {
    out += padded(d, std::string(type_name(v)));
  } else if (v.is_array() || v.is_object()) {
    out += v.is_array() ? "[" : "map[";
    const auto members = sorted_members(v);
    for (std::size_t i = 0; i < v.size(); ++i) {
      if (i > 0) out += ' ';
      if (v.is_object()) append(out, d, members[i]->name);
      if (v.is_object()) out += ':';
      append(out, d, v.is_array() ? v[i] : members[i]->value, true);
    }
    out += ']';
  } else if (v.is_null()) {
    out += nested ? "<nil>" : d.is("v") ? padded(d, "<nil>") : fmt::format("%!{}(<nil>)", d.verb);
  } else if (v.is_string() && d.is("vsqxX")) {
    out += format_string(d, v.as_string());
  } else if (v.is_bool() && d.is("vt")) {
    out += padded(d, v.as_bool() ? "true" : "false");
  } else if (v.is_int() && d.is("vdxXobc")) {
    out += format_integer(d, v.as_int());
  } else if (v.type() == Value::Type::number && d.is("vfFeEgG")) {
    out += format_float(d, v.as_double());
  } else {
    out += fmt::format("%!{}({}=", d.verb, type_name(v));
    append(out, Directive{d.flags, d.width, d.precision, 'v'}, v);
    out += ')';
  }
}

// Consumes the directive after a "%", and the arguments for "*".
Result<Directive> take_directive(std::string_view& format, std::span<const Datum>& arguments) {
  const auto take_all = [&](std::string_view characters) {
    const std::string_view taken = format.substr(0, format.find_first_not_of(characters));
    format.remove_prefix(taken.size());
    return taken;
  };
  const auto take_number = [&] {
    std::int64_t n = parse_integer(take_all("0123456789")).value_or(0);
    if (!arguments.empty() && !take_all("*").empty()) {
      n = arguments.front()->as_int();
      arguments = arguments.subspan(1);
    }
    return static_cast<int>(std::clamp<std::int64_t>(n, -kMaxWidth - 1, kMaxWidth + 1));
  };
  Directive d;
  d.flags = take_all("+-0 ");
  d.width = take_number();
  if (d.width < 0) d.flags += '-';
  d.width = std::abs(d.width);
  if (!take_all(".").empty()) d.precision = take_number();
  if (std::max(d.width, d.precision) > kMaxWidth) return bad_request("the width is too large");
  d.verb = format.empty() ? '\0' : format[0];
  if (format.empty() || d.is("#[*UOp")) {
    return bad_request("skiff kubectl does not support this format; use the full kubectl");
  }
  format.remove_prefix(1);
  return d;
}

}  // namespace

std::string sprint(const Value& value) {
  std::string out;
  append(out, Directive(), value);
  return out;
}

Result<std::string> sprintf(std::string_view format, std::span<const Datum> arguments) {
  std::string out;
  while (format.find('%') != std::string_view::npos) {
    out += next_token(format, '%');
    SKIFF_TRY(const Directive d, take_directive(format, arguments));
    if (d.is("%") || arguments.empty()) {
      out += d.is("%") ? "%" : fmt::format("%!{}(MISSING)", d.verb);
      continue;
    }
    append(out, d, *arguments.front());
    arguments = arguments.subspan(1);
  }
  out += format;
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    out += i == 0 ? "%!(EXTRA " : ", ";
    if (!arguments[i]->is_null()) out += fmt::format("{}=", type_name(*arguments[i]));
    append(out, Directive(), *arguments[i]);
  }
  return arguments.empty() ? out : out + ")";
}

std::string_view type_name(const Value& v) {
  if (v.is_number()) return v.is_int() ? "int64" : "float64";
  if (v.is_array()) return "[]interface {}";
  if (v.is_object()) return "map[string]interface {}";
  return v.is_string() ? "string" : v.is_bool() ? "bool" : "<nil>";
}

std::vector<const api::Member*> sorted_members(const Value& object) {
  std::vector<const api::Member*> out;
  for (const api::Member& member : object.members()) out.push_back(&member);
  std::ranges::sort(out, [](const auto* a, const auto* b) { return a->name < b->name; });
  return out;
}

std::string utf8_of(std::uint32_t code) {
  if (code < 0x80) return std::string(1, static_cast<char>(code));
  if (code > 0x10FFFF) code = 0xFFFD;
  const unsigned trailing = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
  std::string out(1, static_cast<char>((0xFF80U >> trailing) | (code >> (6 * trailing))));
  for (unsigned i = trailing; i-- > 0;)
    out += static_cast<char>(0x80U | ((code >> (6 * i)) & 0x3FU));
  return out;
}

}  // namespace skiff::kubectl::gotemplate

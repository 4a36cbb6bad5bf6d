// The functions that Go templates can call.
#include <algorithm>

#include "gotemplate/syntax.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::kubectl::gotemplate {
namespace {

using api::Value;
using Arguments = std::span<const Datum>;

Result<Datum> equal(Arguments arguments) {
  const Value& a = *arguments[0];
  for (const Datum& b : arguments.subspan(1)) {
    if (!a.is_null() && !b->is_null()) {
      if (a.type() != b->type()) return bad_request("incompatible types for comparison");
      if (a.is_array() || a.is_object()) return bad_request("non-comparable type");
    }
    if (a == *b) return datum(true);
  }
  return datum(false);
}

Result<Datum> less(const Value& a, const Value& b) {
  if (!a.is_number() && !a.is_string()) return bad_request("invalid type for comparison");
  if (a.type() != b.type()) return bad_request("incompatible types for comparison");
  if (a.is_string()) return datum(a.as_string() < b.as_string());
  return datum(a.is_int() ? a.as_int() < b.as_int() : a.as_double() < b.as_double());
}

Result<Datum> negated(Result<Datum> result) {
  if (!result) return result;
  return datum(!is_true(**result));
}

std::size_t length_of(const Value& v) { return v.is_string() ? v.as_string().size() : v.size(); }

Result<Datum> length(Arguments arguments) {
  const Value& v = *arguments[0];
  if (v.is_string() || v.is_array() || v.is_object()) return datum(length_of(v));
  return bad_request(fmt::format("len of type {}", type_name(v)));
}

Result<std::size_t> position(const Value& index, std::size_t end) {
  if (!index.is_int()) return bad_request(fmt::format("cannot index with {}", type_name(index)));
  const auto at = static_cast<std::size_t>(index.as_int());
  if (at >= end) return bad_request("index out of range: " + sprint(index));
  return at;
}

Result<Datum> index_into(Arguments arguments) {
  Datum item = arguments[0];
  for (const Datum& key : arguments.subspan(1)) {
    if (item->is_object() && key->is_string()) {
      item = Datum(item, &(*item)[key->as_string()]);
    } else if (item->is_array() || item->is_string()) {
      SKIFF_TRY(const std::size_t at, position(*key, length_of(*item)));
      item = item->is_array() ? Datum(item, &(*item)[at]) : datum(item->as_string()[at] & 0xFF);
    } else {
      return bad_request(fmt::format("can't index {} with {}", type_name(*item), type_name(*key)));
    }
  }
  return item;
}

Result<Datum> exists(Arguments arguments) {
  const auto found = index_into(arguments);
  return datum(found && !(*found)->is_null());
}

Result<Datum> slice(Arguments arguments) {
  const Value& v = *arguments[0];
  if (!v.is_array() && !v.is_string()) {
    return bad_request(fmt::format("can't slice item of type {}", type_name(v)));
  }
  std::size_t bounds[] = {0, length_of(v)};
  for (std::size_t i = 1; i < arguments.size(); ++i) {
    SKIFF_TRY(bounds[i - 1], position(*arguments[i], length_of(v) + 1));
  }
  const auto [from, to] = bounds;
  if (from > to) return bad_request(fmt::format("invalid slice index: {} > {}", from, to));
  if (v.is_string()) return datum(v.as_string().substr(from, to - from));
  const auto part = v.items().subspan(from, to - from);
  return datum(Value::array(std::vector<Value>(part.begin(), part.end())));
}

// fmt.Sprint puts spaces only between operands that are not strings; fmt.Sprintln between all.
Result<Datum> print_all(Arguments arguments, bool line) {
  std::string out;
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    if (i > 0 && (line || (!arguments[i - 1]->is_string() && !arguments[i]->is_string()))) {
      out += ' ';
    }
    out += sprint(*arguments[i]);
    if (out.size() > kMaxTextBytes) return bad_request("the result is too long");
  }
  return datum(line ? out + "\n" : out);
}

Result<Datum> print_formatted(Arguments arguments) {
  if (!arguments[0]->is_string()) return bad_request("the format must be a string");
  SKIFF_TRY(std::string text, sprintf(arguments[0]->as_string(), arguments.subspan(1)));
  return datum(std::move(text));
}

Result<Datum> decode_base64(Arguments arguments) {
  if (!arguments[0]->is_string()) return bad_request("invalid value; expected string");
  SKIFF_TRY(std::string bytes, base64_decode(arguments[0]->as_string()));
  return datum(std::move(bytes));
}

// Prints the arguments, and replaces each character with what `escape` returns for it.
Result<Datum> escaped(Arguments arguments, std::string (*escape)(char)) {
  SKIFF_TRY(const Datum text, print_all(arguments, false));
  std::string out;
  for (const char c : text->as_string()) out += escape(c);
  return datum(std::move(out));
}

std::string escape_html(char c) {
  if (c == '"' || c == '\'') return fmt::format("&#{};", int{c});
  return c == '&' ? "&amp;" : c == '<' ? "&lt;" : c == '>' ? "&gt;" : std::string(1, c);
}

std::string escape_js(char c) {
  if (c == '"' || c == '\'' || c == '\\') return {'\\', c};
  const bool special = (c & 0xE0) == 0 || c == '<' || c == '>' || c == '&' || c == '=';
  return special ? fmt::format("\\u{:04X}", int{c}) : std::string(1, c);
}

std::string escape_query(char c) { return c == ' ' ? "+" : http::percent_encode({&c, 1}); }

struct Function {
  std::string_view name;
  std::size_t min_arguments;
  std::size_t max_arguments;
  Result<Datum> (*run)(Arguments);
};
constexpr std::size_t kAny = SIZE_MAX;

constexpr Function kFunctions[] = {
    {"and", 1, 0, nullptr},
    {"or", 1, 0, nullptr},
    {"not", 1, 1, [](Arguments a) { return negated(a[0]); }},
    {"eq", 2, kAny, equal},
    {"ne", 2, 2, [](Arguments a) { return negated(equal(a)); }},
    {"lt", 2, 2, [](Arguments a) { return less(*a[0], *a[1]); }},
    {"le", 2, 2, [](Arguments a) { return negated(less(*a[1], *a[0])); }},
    {"gt", 2, 2, [](Arguments a) { return less(*a[1], *a[0]); }},
    {"ge", 2, 2, [](Arguments a) { return negated(less(*a[0], *a[1])); }},
    {"len", 1, 1, length},
    {"index", 1, kAny, index_into},
    {"exists", 1, kAny, exists},
    {"slice", 1, 3, slice},
    {"print", 0, kAny, [](Arguments a) { return print_all(a, false); }},
    {"println", 0, kAny, [](Arguments a) { return print_all(a, true); }},
    {"printf", 1, kAny, print_formatted},
    {"html", 0, kAny, [](Arguments a) { return escaped(a, escape_html); }},
    {"js", 0, kAny, [](Arguments a) { return escaped(a, escape_js); }},
    {"urlquery", 0, kAny, [](Arguments a) { return escaped(a, escape_query); }},
    {"base64decode", 1, 1, decode_base64},
};

}  // namespace

bool is_function(std::string_view name) {
  return std::ranges::count(kFunctions, name, &Function::name) != 0;
}

Result<Datum> call(const std::string& name, Arguments arguments) {
  const Function* function = std::ranges::find(kFunctions, name, &Function::name);
  SKIFF_ENSURE(function != std::end(kFunctions), "the parser accepts only known functions");
  if (arguments.size() < function->min_arguments || arguments.size() > function->max_arguments) {
    return bad_request(fmt::format("wrong number of arguments: {}", arguments.size()));
  }
  return function->run(arguments);
}

bool is_true(const Value& v) { return v.as_bool() || v.as_double() != 0 || length_of(v) > 0; }

}  // namespace skiff::kubectl::gotemplate

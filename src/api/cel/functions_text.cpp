// CEL string functions: cel-go's strings extension, Kubernetes' regular expressions and named
// formats.
#include <re2/re2.h>

#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "formats/formats.hpp"
#include "formats/openapi.hpp"
#include "formats/request_uri.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using Text = const std::string*;

// Returns the byte offset of each character, followed by the text's size.
std::vector<std::size_t> character_offsets(std::string_view text) {
  std::vector<std::size_t> out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if ((text[i] & 0xc0) != 0x80) out.push_back(i);
  }
  out.push_back(text.size());
  return out;
}

// The offset of the next character, or one beyond the end.
std::size_t after_character(std::string_view text, std::size_t at) {
  for (++at; at < text.size() && (text[at] & 0xc0) == 0x80;) ++at;
  return at;
}

// In the worst case, a search compares `part` at every position.
void charge_search(const std::string& text, const std::string& part) {
  WorkMeter::charge(clamp_product(text.size(), part.size() / 32));
}

// For each element of a list that is made from a string.
constexpr std::size_t kPieceWork = 2 * WorkMeter::kPerCostUnit;

template <bool (*test)(const std::string&, const std::string&)>
Result<Data> text_test(EvalContext&, const std::string& s, const std::string& t) {
  return Data(test(s, t));
}
bool contains_substring(const std::string& s, const std::string& t) {
  charge_search(s, t);
  return s.find(t) != std::string::npos;
}
bool starts_with(const std::string& s, const std::string& t) { return s.starts_with(t); }
bool ends_with(const std::string& s, const std::string& t) { return s.ends_with(t); }

// Compiles the pattern in a[1], and charges for one search in the string a[0].
Result<std::shared_ptr<const Regex>> regex_for(EvalContext& context, Arguments a) {
  const Text s = a[0].get<std::string>();
  const Text pattern = a[1].get<std::string>();
  if (!s || !pattern) return no_overload();
  if (!is_small_regex(*pattern)) LoopAllowance::charge(SIZE_MAX);
  // Only the rules of CRDs have a schema, and only they can always move to a worker thread.
  const RegexUse use = context.bindings.schema != nullptr ? RegexUse::schema : RegexUse::expression;
  std::size_t compile_cost = 0;
  auto regex = Regex::cached(*pattern, use, &compile_cost);
  // The valid patterns of an ordinary expression must fit, or the result would depend on what the
  // cache holds. Worker threads can allow more, because they have a time limit.
  const std::size_t max_charge = kExpressionBudget / 10 * (use == RegexUse::schema ? 1 : 4);
  WorkMeter::charge(std::min(compile_cost, max_charge) * WorkMeter::kPerCostUnit);
  if (regex->get() == nullptr) return evaluation_error(regex->error());
  WorkMeter::charge(regex->match_steps(*s));
  return regex;
}

Result<Data> matches(EvalContext& context, Arguments a) {
  SKIFF_TRY(const auto regex, regex_for(context, a));
  return Data(regex->partial_match(*a[0].get<std::string>()));
}

// Whether a search may read far beyond the match that it returns, as for `a*b|a`. It cannot if
// the pattern has a fixed length, or only repeats its last part.
bool may_read_ahead(std::string_view pattern) {
  const std::size_t at = pattern.find_first_of("|?*+{");
  return at != std::string_view::npos && at + 1 < pattern.size();
}

// The optional last argument that limits the results. Absent or negative: no limit.
Result<std::size_t> limit_at(Arguments a, std::size_t index) {
  if (a.size() <= index) return SIZE_MAX;
  const auto* limit = a[index].get<std::int64_t>();
  if (!limit) return no_overload();
  return *limit < 0 ? SIZE_MAX : clamp_size(*limit);
}

Result<Data> find_all(EvalContext& context, Arguments a, std::size_t limit,
                      std::vector<Data>& out) {
  SKIFF_TRY(const auto regex, regex_for(context, a));
  const std::string& text = *a[0].get<std::string>();
  const std::string& pattern = *a[1].get<std::string>();
  const bool reads_ahead = may_read_ahead(pattern);
  re2::StringPiece found;
  std::size_t previous_end = std::string::npos;
  for (std::size_t at = 0; at <= text.size() && out.size() < limit;) {
    if (!regex->get()->Match(text, at, text.size(), re2::RE2::UNANCHORED, &found, 1)) break;
    const std::size_t end = static_cast<std::size_t>(found.data() - text.data()) + found.size();
    // An empty match directly after another does not count.
    if (!found.empty() || end != previous_end) out.emplace_back(std::string(found));
    previous_end = end;
    const std::string_view searched =
        std::string_view(text).substr(at, reads_ahead ? text.size() : pattern.size());
    WorkMeter::charge(kPieceWork + searched.size() + regex->match_steps(searched) / 8);
    at = found.empty() ? after_character(text, end) : end;
  }
  return Data();
}

Result<Data> regex_find(EvalContext& context, Arguments a) {
  std::vector<Data> found;
  SKIFF_CHECK(find_all(context, a, 1, found));
  return found.empty() ? Data(std::string()) : found.front();
}

Result<Data> regex_find_all(EvalContext& context, Arguments a) {
  SKIFF_TRY(const std::size_t maximum, limit_at(a, 2));
  std::vector<Data> found;
  SKIFF_CHECK(find_all(context, a, maximum, found));
  return make_list(std::move(found));
}

Result<Data> char_at(EvalContext&, const std::string& s, std::int64_t i) {
  const auto at = character_offsets(s);
  if (i < 0 || clamp_size(i) >= at.size()) {
    return evaluation_error(fmt::format("index out of range: {}", i));
  }
  const auto n = clamp_size(i);
  return Data(n + 1 < at.size() ? s.substr(at[n], at[n + 1] - at[n]) : std::string());
}

template <bool last>
Result<Data> index_of(EvalContext&, Arguments a) {
  const Text s = a[0].get<std::string>();
  const Text t = a[1].get<std::string>();
  if (!s || !t) return no_overload();
  std::size_t from = last ? std::string::npos : 0;
  if (a.size() == 3) {
    const auto* i = a[2].get<std::int64_t>();
    if (!i) return no_overload();
    if (t->empty()) return Data(*i);
    if (*i < 0) return evaluation_error(fmt::format("index out of range: {}", *i));
    const auto at = character_offsets(*s);
    if (clamp_size(*i) >= at.size() - 1) return Data(std::int64_t{-1});
    from = at[clamp_size(*i)];
  }
  charge_search(*s, *t);
  const std::size_t found = last ? s->rfind(*t, from) : s->find(*t, from);
  return Data(found == std::string::npos
                  ? std::int64_t{-1}
                  : std::ssize(character_offsets(std::string_view(*s).substr(0, found))) - 1);
}

template <std::string (*change)(std::string_view)>
Result<Data> ascii_case(EvalContext&, const std::string& s) {
  return Data(change(s));
}

Result<Data> trim(EvalContext&, const std::string& s) {
  // Unicode's White_Space property
  constexpr std::string_view kSpaces[] = {
      " ",      "\t",     "\n",     "\v",     "\f",     "\r",     "\xc2\x85", "\u00a0", "\u1680",
      "\u2000", "\u2001", "\u2002", "\u2003", "\u2004", "\u2005", "\u2006",   "\u2007", "\u2008",
      "\u2009", "\u200a", "\u2028", "\u2029", "\u202f", "\u205f", "\u3000"};
  std::string_view rest = s;
  for (std::size_t before = 0; before != rest.size();) {
    WorkMeter::charge(WorkMeter::kPerCostUnit / 4);
    before = rest.size();
    for (const std::string_view space : kSpaces) {
      while (rest.starts_with(space)) rest.remove_prefix(space.size());
      while (rest.ends_with(space)) rest.remove_suffix(space.size());
    }
  }
  return Data(std::string(rest));
}

// The empty string occurs before each character and at the end.
Result<Data> replace(EvalContext&, Arguments a) {
  const Text s = a[0].get<std::string>();
  const Text from = a[1].get<std::string>();
  const Text to = a[2].get<std::string>();
  if (!s || !from || !to) return no_overload();
  SKIFF_TRY(std::size_t left, limit_at(a, 3));
  charge_search(*s, *from);
  std::string out;
  std::size_t at = 0;
  for (std::size_t found = s->find(*from); left != 0 && found != std::string::npos; --left) {
    charge_text(2 + to->size());
    out.append(*s, at, found - at).append(*to);
    at = found + from->size();
    found = s->find(*from, from->empty() ? after_character(*s, at) : at);
  }
  return Data(out.append(*s, at));
}

// The empty string separates characters.
Result<Data> split_string(EvalContext&, Arguments a) {
  const Text s = a[0].get<std::string>();
  const Text by = a[1].get<std::string>();
  if (!s || !by) return no_overload();
  SKIFF_TRY(const std::size_t limit, limit_at(a, 2));
  std::vector<Data> out;
  if (limit == 0 || (s->empty() && by->empty())) return make_list({});
  charge_search(*s, *by);
  std::size_t at = 0;
  while (out.size() + 1 < limit) {
    WorkMeter::charge(kPieceWork);
    const std::size_t found = by->empty() ? after_character(*s, at) : s->find(*by, at);
    if (found >= s->size()) break;
    out.emplace_back(s->substr(at, found - at));
    at = found + by->size();
  }
  out.emplace_back(s->substr(at));
  return make_list(std::move(out));
}

Result<Data> join(EvalContext&, Arguments a) {
  if (!is_list(a[0]) || (a.size() == 2 && !a[1].is<std::string>())) return no_overload();
  const std::string separator = a.size() == 2 ? *a[1].get<std::string>() : "";
  std::string out;
  bool first = true;
  for (const Data& d : items_of(a[0])) {
    const Text s = d.get<std::string>();
    if (!s) return no_overload();
    charge_text(separator.size() + s->size());
    if (!first) out += separator;
    first = false;
    out += *s;
  }
  return Data(std::move(out));
}

Result<Data> substring(EvalContext&, Arguments a) {
  const Text s = a[0].get<std::string>();
  const auto* from = a[1].get<std::int64_t>();
  if (!s || !from) return no_overload();
  const auto at = character_offsets(*s);
  auto to = static_cast<std::int64_t>(at.size()) - 1;
  if (a.size() == 3) {
    const auto* end = a[2].get<std::int64_t>();
    if (!end) return no_overload();
    if (*end < 0 || *end > to) return evaluation_error(fmt::format("index out of range: {}", *end));
    to = *end;
  }
  if (*from < 0 || *from > to)
    return evaluation_error(fmt::format("index out of range: {}", *from));
  const std::size_t begin = at[static_cast<std::size_t>(*from)];
  return Data(s->substr(begin, at[static_cast<std::size_t>(to)] - begin));
}

Result<Data> reverse(EvalContext&, Arguments a) {
  if (is_list(a[0])) {
    std::vector<Data> items = items_of(a[0]);
    std::reverse(items.begin(), items.end());
    return make_list(std::move(items));
  }
  const Text s = a[0].get<std::string>();
  if (!s) return no_overload();
  const auto at = character_offsets(*s);
  std::string out;
  for (std::size_t i = at.size() - 1; i-- > 0;) out.append(*s, at[i], at[i + 1] - at[i]);
  return Data(std::move(out));
}

// "%s has %d of %.2f".format([...])
Result<Data> format(EvalContext&, const std::string& s, const std::vector<Data>& values) {
  SKIFF_TRY(const Format parsed, parse_format(s));
  SKIFF_TRY(std::string text, apply_format(parsed, values));
  return Data(std::move(text));
}

// A key as a step of a JSON pointer (RFC 6901).
Result<Data> escape_key(EvalContext&, const std::string& s) {
  std::string out;
  for (const char c : s) out += c == '~' ? "~0" : c == '/' ? "~1" : std::string(1, c);
  return Data(std::move(out));
}

struct NamedFormat {
  std::string_view name;
  std::uint64_t pattern_size;                // for the cost
  ErrorMessages (*check)(std::string_view);  // null: the OpenAPI format of that name
  const char* message = "";                  // for an OpenAPI format
};

ErrorMessages uri_errors(std::string_view text) {
  return RequestUri::parse(text) ? ErrorMessages() : ErrorMessages{"invalid URI"};
}

constexpr NamedFormat kFormats[] = {
    {"dns1123Label", 30, dns1123_label_errors},
    {"dns1123Subdomain", 60, dns1123_subdomain_errors},
    {"dns1035Label", 30, dns1035_label_errors},
    {"dns1123LabelPrefix", 30, dns1123_label_errors},
    {"dns1123SubdomainPrefix", 60, dns1123_subdomain_errors},
    {"dns1035LabelPrefix", 30, dns1035_label_errors},
    {"qualifiedName", 60, label_key_errors},
    {"labelValue", 40, label_value_errors},
    {"uri", 1103, uri_errors},
    {"uuid", 70, nullptr, "does not match the UUID format"},
    {"byte", 84, nullptr, "invalid base64"},
    {"date", 71, nullptr, "invalid date"},
    {"datetime", 71, nullptr, "invalid datetime"},
};

template <std::size_t index>
Result<Data> named_format(EvalContext&, Arguments) {
  return make_opaque({Opaque::Kind::format, std::string(kFormats[index].name), {}});
}

Result<Data> format_named(EvalContext&, const std::string& s) {
  for (const NamedFormat& f : kFormats) {
    if (f.name == s) return make_optional(make_opaque({Opaque::Kind::format, s, {}}));
  }
  return Data(Optional{});
}

// Returns the validation errors, or an empty optional if the string is valid.
Result<Data> validate(EvalContext&, OpaqueOf<Opaque::Kind::format> format, const std::string& s) {
  for (const NamedFormat& f : kFormats) {
    if (f.name != format->text) continue;
    std::string text = s;
    // A generateName prefix may end with a dash. Upstream also masks the character before that.
    if (f.name.ends_with("Prefix") && text.size() > 1 && text.ends_with('-'))
      text.replace(text.size() - 2, 2, "a");
    ErrorMessages messages = f.check ? f.check(text) : ErrorMessages();
    if (!f.check && !has_openapi_format(f.name, text)) messages.emplace_back(f.message);
    if (messages.empty()) return Data(Optional{});
    std::vector<Data> list(messages.begin(), messages.end());
    return make_optional(make_list(std::move(list)));
  }
  return no_overload();
}

// Formats a string as a CEL literal.
Result<Data> quote(EvalContext&, const std::string& s) {
  constexpr std::string_view kSpecial = "\a\b\f\n\r\t\v\\\"";
  constexpr std::string_view kEscaped = "abfnrtv\\\"";
  std::string out = "\"";
  for (const char c : s) {
    const std::size_t at = kSpecial.find(c);
    if (at != std::string_view::npos) out += '\\';
    out += at == std::string_view::npos ? c : kEscaped[at];
  }
  return Data(out + '"');
}

constexpr FunctionEntry kTextTable[] = {
    {"contains", typed<text_test<contains_substring>>, "string.(string) bool"},
    {"startsWith", typed<text_test<starts_with>>, "string.(string) bool"},
    {"endsWith", typed<text_test<ends_with>>, "string.(string) bool"},
    {"matches", matches, "string.(string) bool;(string, string) bool"},
    {"find", regex_find, "string.(string) string"},
    {"findAll", regex_find_all, "string.(string) list(string);string.(string, int) list(string)"},
    {"charAt", typed<char_at>, "string.(int) string"},
    {"lowerAscii", typed<ascii_case<lower>>, "string.() string"},
    {"upperAscii", typed<ascii_case<upper>>, "string.() string"},
    {"trim", typed<trim>, "string.() string"},
    {"replace", replace, "string.(string, string) string;string.(string, string, int) string"},
    {"split", split_string, "string.(string) list(string);string.(string, int) list(string)"},
    {"join", join, "list(string).() string;list(string).(string) string"},
    {"substring", substring, "string.(int) string;string.(int, int) string"},
    {"reverse", reverse, "list(A).() list(A)", "", Scope::lists},
    {"reverse", reverse, "string.() string", "", Scope::stored},
    {"format", typed<format>, "string.(list(dyn)) string"},
    {"jsonpatch.escapeKey", typed<escape_key>, "(string) string", "", Scope::mutation},
    {"strings.quote", typed<quote>, "(string) string"},
    {"format.named", typed<format_named>, "(string) optional(format)", "", Scope::formats},
    {"validate", typed<validate>, "format.(string) optional(list(string))", "", Scope::formats},
    {"format.dns1123Label", named_format<0>, "() format", "", Scope::formats},
    {"format.dns1123Subdomain", named_format<1>, "() format", "", Scope::formats},
    {"format.dns1035Label", named_format<2>, "() format", "", Scope::formats},
    {"format.dns1123LabelPrefix", named_format<3>, "() format", "", Scope::formats},
    {"format.dns1123SubdomainPrefix", named_format<4>, "() format", "", Scope::formats},
    {"format.dns1035LabelPrefix", named_format<5>, "() format", "", Scope::formats},
    {"format.qualifiedName", named_format<6>, "() format", "", Scope::formats},
    {"format.labelValue", named_format<7>, "() format", "", Scope::formats},
    {"format.uri", named_format<8>, "() format", "", Scope::formats},
    {"format.uuid", named_format<9>, "() format", "", Scope::formats},
    {"format.byte", named_format<10>, "() format", "", Scope::formats},
    {"format.date", named_format<11>, "() format", "", Scope::formats},
    {"format.datetime", named_format<12>, "() format", "", Scope::formats},
};

}  // namespace

std::span<const FunctionEntry> text_functions() { return kTextTable; }

std::uint64_t format_pattern_size(const Data& format) {
  const Opaque* named = opaque_of(format, Opaque::Kind::format);
  for (const NamedFormat& f : kFormats)
    if (named && f.name == named->text) return f.pattern_size;
  return 1;
}

// `indexOf` and `lastIndexOf` are methods of lists, too.
Result<Data> text_index_of(EvalContext& context, Arguments a, bool last) {
  return last ? index_of<true>(context, a) : index_of<false>(context, a);
}

}  // namespace skiff::api::cel

#include "go_pattern.hpp"

#include <re2/re2.h>

#include <algorithm>

#include "skiff/api/utf8.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

// Unicode's long names of the general categories, each followed by the short one.
constexpr std::string_view kCategoryNames =
    " letter=L uppercaseletter=Lu lowercaseletter=Ll titlecaseletter=Lt modifierletter=Lm"
    " otherletter=Lo mark=M combiningmark=M nonspacingmark=Mn spacingmark=Mc enclosingmark=Me"
    " number=N decimalnumber=Nd digit=Nd letternumber=Nl othernumber=No punctuation=P punct=P"
    " connectorpunctuation=Pc dashpunctuation=Pd openpunctuation=Ps closepunctuation=Pe"
    " initialpunctuation=Pi finalpunctuation=Pf otherpunctuation=Po symbol=S mathsymbol=Sm"
    " currencysymbol=Sc modifiersymbol=Sk othersymbol=So separator=Z spaceseparator=Zs"
    " lineseparator=Zl paragraphseparator=Zp other=C control=Cc cntrl=Cc format=Cf surrogate=Cs"
    " privateuse=Co ";

constexpr std::string_view kAssigned = R"(\pL\pM\pN\pP\pS\pZ\pC)";

// RE2 has no name for the code points outside all its categories, and a class in brackets cannot
// contain a complement. The surrogates, which match nothing, keep a "-" before it invalid.
std::string find_unassigned_ranges() {
  constexpr char32_t kFirst = 0x100, kEnd = 0x110000, kPlane = 0x10000;
  const auto encode = [](char32_t c) {
    std::string out;
    append_utf8(out, c);
    return out;
  };
  const re2::RE2 assigned(fmt::format("[{}]", kAssigned));
  // The planes 4 to 13 are empty, and the last two are private except for their ends.
  const auto is_assigned = [&](char32_t c) {
    if (c >= 15 * kPlane) return c % kPlane < kPlane - 2;
    return (c < 4 * kPlane || c >= 14 * kPlane) && re2::RE2::FullMatch(encode(c), assigned);
  };
  std::string out = R"(\p{Cs})";
  for (char32_t c = kFirst; c < kEnd; ++c) {
    if (is_assigned(c)) continue;
    const char32_t first = c;
    while (c + 1 < kEnd && !is_assigned(c + 1)) ++c;
    out += encode(first) + "-" + encode(c);
  }
  return out;
}

// What to put in brackets for a class that RE2 lacks. Empty for other names.
std::string members_of_missing_class(std::string_view name, bool negated) {
  if (name == "ascii") return negated ? "[:^ascii:]" : "[:ascii:]";
  if (name == "lc" || name == "casedletter")
    return negated ? R"(\PL\p{Lm}\p{Lo})" : R"(\p{Lu}\p{Ll}\p{Lt})";
  if (name != "assigned" && name != "cn" && name != "unassigned") return "";
  if ((name == "assigned") != negated) return std::string(kAssigned);
  static const std::string unassigned = find_unassigned_ranges();
  return unassigned;
}

// `name` is what follows \p or \P. Go ignores its case, spaces, dashes and underscores.
std::string unicode_class(std::string_view name, bool negated, bool in_brackets) {
  if (name.starts_with('^')) {
    negated = !negated;
    name.remove_prefix(1);
  }
  std::string folded = lower(name);
  std::erase_if(folded, [](char c) { return c == ' ' || c == '-' || c == '_'; });
  if (const std::string members = members_of_missing_class(folded, negated); !members.empty())
    return in_brackets ? members : "[" + members + "]";
  std::string known = upper(folded.substr(0, 1)) + folded.substr(folded.empty() ? 0 : 1);
  if (name.find('_') != name.npos) known = name;  // a script such as Old_Italic
  if (const std::size_t at = kCategoryNames.find(" " + folded + "="); at != name.npos) {
    std::string_view rest = kCategoryNames.substr(at + folded.size() + 2);
    known = next_token(rest, ' ');
  }
  return (negated ? "\\P{" : "\\p{") + known + "}";
}

// The length of `text` up to and including `end`, which is searched from `from` within `limit`.
std::size_t length_through(std::string_view text, std::string_view end, std::size_t from,
                           std::size_t limit) {
  const std::size_t at = text.substr(0, limit).find(end, from);
  return at == text.npos ? 0 : at + end.size();
}

// Whether `text` starts with a named group whose name has a character beyond ASCII.
bool has_unicode_group_name(std::string_view text) {
  if (!text.starts_with("(?P<") && !text.starts_with("(?<")) return false;
  const auto end = std::find_if(text.begin() + 3, text.end(), [](char c) {
    return c == '>' || c == '(' || static_cast<signed char>(c) < 0;
  });
  return end != text.end() && static_cast<signed char>(*end) < 0;
}

// Whether `text` starts with a repetition whose count has ten digits. RE2 takes that for a literal.
bool has_overlong_count(std::string_view text) {
  static const re2::RE2 repetition(
      R"(\{([1-9]\d{9,}(,(0|[1-9]\d*)?)?|(0|[1-9]\d*),[1-9]\d{9,})\})");
  re2::StringPiece rest(text.data(), text.size());
  return text.starts_with('{') && re2::RE2::Consume(&rest, repetition);
}

// Replaces what only RE2 accepts.
constexpr std::string_view kInvalidEscape = "\\y";

}  // namespace

std::string re2_spelling(std::string_view pattern) {
  constexpr std::size_t kMaxName = 64;
  std::string out;
  bool in_brackets = false;
  for (std::string_view rest = pattern; !rest.empty();) {
    std::size_t length = rest.starts_with('\\') ? 2 : 1;
    std::string replacement;
    if (rest.starts_with("\\p") || rest.starts_with("\\P")) {
      const bool braces = rest.substr(2).starts_with('{');
      length = braces ? std::max(length_through(rest, "}", 3, kMaxName), length) : 3;
      if (length > 2 && length <= rest.size())
        replacement = unicode_class(braces ? rest.substr(3, length - 4) : rest.substr(2, 1),
                                    rest[1] == 'P', in_brackets);
    } else if (rest.starts_with("\\C")) {
      replacement = kInvalidEscape;
    } else if (in_brackets) {
      if (rest.starts_with("[:"))
        length = std::max(length_through(rest, ":]", 2, kMaxName), length);
      in_brackets = !rest.starts_with(']');
    } else if (rest.starts_with("\\Q")) {
      length = length_through(rest, "\\E", 2, rest.size());
      if (length == 0) length = rest.size();
    } else if (rest.starts_with('[')) {
      length = rest.starts_with("[^") ? 2 : 1;
      if (rest.substr(length).starts_with(']')) ++length;  // the first one is a member
      in_brackets = true;
    } else if (has_unicode_group_name(rest) || has_overlong_count(rest)) {
      replacement = kInvalidEscape;
    } else if (rest.starts_with("(?<") && !rest.starts_with("(?<=") && !rest.starts_with("(?<!")) {
      length = 3;
      replacement = "(?P<";
    }
    out += replacement.empty() ? rest.substr(0, length) : replacement;
    rest.remove_prefix(std::min(length, rest.size()));
  }
  return out;
}

std::string go_pattern_error(std::string_view pattern, std::string re2_error) {
  const bool is_replacement =
      re2_error.ends_with(kInvalidEscape) && pattern.find(kInvalidEscape) == std::string_view::npos;
  return is_replacement ? "invalid \\C, group name or repeat count" : std::move(re2_error);
}

}  // namespace skiff::api

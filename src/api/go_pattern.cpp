#include "go_pattern.hpp"

#include <algorithm>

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

// `name` is what follows \p or \P. Go ignores its case, spaces, dashes and underscores.
std::string unicode_class(std::string_view name, bool negated, bool in_brackets) {
  if (name.starts_with('^')) {
    negated = !negated;
    name.remove_prefix(1);
  }
  std::string folded = lower(name);
  std::erase_if(folded, [](char c) { return c == ' ' || c == '-' || c == '_'; });
  if (folded == "ascii") {
    const std::string posix = negated ? "[:^ascii:]" : "[:ascii:]";
    return in_brackets ? posix : "[" + posix + "]";
  }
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
      replacement = "\\y";  // which is invalid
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
    } else if (rest.starts_with("(?<") && !rest.starts_with("(?<=") && !rest.starts_with("(?<!")) {
      length = 3;
      replacement = "(?P<";
    }
    out += replacement.empty() ? rest.substr(0, length) : replacement;
    rest.remove_prefix(std::min(length, rest.size()));
  }
  return out;
}

}  // namespace skiff::api

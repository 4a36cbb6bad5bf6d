#include "public_text.hpp"

#include <algorithm>
#include <ranges>

#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::diagnostics {
namespace {

constexpr std::string_view kBlanks = " \t\r\n";
constexpr std::string_view kPunctuation = "\"'`()[],.:;";
constexpr std::string_view kNameSeparators = "/:@()";
constexpr const char* kMeasurePattern =
    R"(^(\d{1,3}(\.\d{1,3})?(ms|s|m|h|%|Ki|Mi|Gi)?|(\d{1,2}[hms]){2,3})"
    R"(|\d{1,3}(\.\d{1,3}){3}(:\d{1,5})?|\d{4}-\d\d-\d\dT[\d:.]{8,15}(Z|[+-][\d:]{4,5}))$)";
// What is put into phrases without being a name of the cluster.
constexpr std::string_view kCommonNames =
    "Liveness Readiness Startup HTTP HTTPS TCP UDP TLS DNS http https docker.io library latest "
    "localhost pod node skiff systemd kubectl DEBUG INFO WARN ERROR";

bool is_literal_character(char c) { return (c >= ' ' && c <= '~') || c == '\n'; }

// The words of `text`, without the punctuation around them.
std::vector<std::string_view> bare_words(std::string_view text) {
  std::vector<std::string_view> words = split_nonempty(text, kBlanks);
  for (std::string_view& word : words) word = trim(word, kPunctuation);
  return words;
}

std::uint64_t prepend_word(std::uint64_t phrase, std::string_view word) {
  constexpr std::uint64_t kOddMultiplier = 0x9e3779b97f4a7c15;
  return (phrase + fnv1a_64(word)) * kOddMultiplier;
}

}  // namespace

PublicText::PublicText(std::string_view program)
    : measure_(kMeasurePattern, api::RegexUse::schema) {
  std::size_t start = 0;
  for (std::size_t i = 0; i < program.size(); ++i) {
    if (is_literal_character(program[i])) continue;
    if (program[i] == '\0' && i - start >= 4) add_literal(program.substr(start, i - start));
    start = i + 1;
  }
  for (const std::string_view name : split(kCommonNames, ' ')) add_name(name);
}

void PublicText::add_literal(std::string_view literal) {
  const std::vector<std::string_view> words = bare_words(literal);
  const auto is_placeholder = [](std::string_view word) {
    return word.empty() || word.find('{') != std::string_view::npos;
  };
  const bool is_sentence = literal.find(' ') != std::string_view::npos;
  for (auto from = words.begin(); from != words.end();) {
    const auto to = std::find_if(from, words.end(), is_placeholder);
    add_phrase({from, to});
    if (to - from == 1 && is_sentence) connectors_.emplace(*from);
    from = std::find_if_not(to, words.end(), is_placeholder);
  }
}

void PublicText::add_phrase(Words words) {
  std::uint64_t phrase = 0;
  for (const std::string_view word : std::views::reverse(words)) {
    phrase = prepend_word(phrase, word);
    phrases_.insert(phrase);
  }
}

std::size_t PublicText::phrase_length(Words words) const {
  std::uint64_t phrase = 0;
  std::size_t length = 0;
  for (const std::string_view word : std::views::reverse(words)) {
    phrase = prepend_word(phrase, word);
    if (!phrases_.contains(phrase)) break;
    ++length;
  }
  return length;
}

bool PublicText::is_phrase(std::string_view text) const {
  const std::vector<std::string_view> words = bare_words(text);
  return phrase_length(words) == words.size();
}

void PublicText::add_name(std::string_view name) {
  names_.emplace(name);
  for (const std::string_view part : split_nonempty(name, kNameSeparators)) names_.emplace(part);
}

bool PublicText::is_value(std::string_view word) const {
  const auto is_known = [this](std::string_view part) {
    return names_.contains(std::string(part)) || measure_.partial_match(part);
  };
  const auto has_known_parts = [&](std::string_view separators) {
    const auto parts = split_nonempty(word, separators);
    return !parts.empty() && std::ranges::all_of(parts, is_known);
  };
  return has_known_parts("/") || has_known_parts(kNameSeparators);  // an address has a colon
}

std::vector<bool> PublicText::public_words(Words words) const {
  std::vector<bool> kept(words.size());
  for (std::size_t i = 0; i < words.size(); ++i) {
    kept[i] = is_value(words[i]);
    const std::size_t length = phrase_length(words.first(i + 1));
    for (std::size_t back = 0; length > 1 && back < length; ++back) kept[i - back] = true;
  }
  std::vector<bool> out = kept;
  for (std::size_t i = 0; i < words.size(); ++i) {
    const bool has_neighbor = (i > 0 && kept[i - 1]) || (i + 1 < words.size() && kept[i + 1]);
    if (has_neighbor && connectors_.contains(std::string(words[i]))) out[i] = true;
  }
  return out;
}

std::string PublicText::filter(std::string_view text) const {
  const std::vector<std::string_view> words = split_nonempty(text, kBlanks);
  const std::vector<bool> kept = public_words(bare_words(text));
  std::vector<std::string> out;
  for (std::size_t i = 0; i < words.size(); ++i) {
    if (kept[i] || i == 0 || kept[i - 1]) out.emplace_back(kept[i] ? words[i] : kOmitted);
  }
  return join(out, " ");
}

}  // namespace skiff::diagnostics

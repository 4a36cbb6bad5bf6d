// Reduces free text, such as an Event's message, to what is known to be no secret. Anything can be
// quoted in such text, so a word is kept only if it is
//  - in a phrase that is compiled into the program, up to that phrase's end or next placeholder;
//  - a name that the caller has added; or
//  - a time, an IP address, or a number of up to three digits with an optional unit.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "skiff/api/regex.hpp"

namespace skiff::diagnostics {

// Stands for what a support bundle leaves out.
inline constexpr std::string_view kOmitted = "[omitted]";

class PublicText {
 public:
  // `program` is an executable file, or other bytes with NUL-terminated string literals.
  explicit PublicText(std::string_view program);

  // Also adds its parts, such as the tag of an image.
  void add_name(std::string_view name);
  // Replaces each run of other words by kOmitted. The result is one line.
  std::string filter(std::string_view text) const;
  // Whether `text` is a whole phrase of the program, even if it has only one word.
  bool is_phrase(std::string_view text) const;

 private:
  using Words = std::span<const std::string_view>;
  void add_literal(std::string_view literal);
  void add_phrase(Words words);
  // The number of words at the end of `words` that also end a phrase.
  std::size_t phrase_length(Words words) const;
  bool is_value(std::string_view word) const;
  std::vector<bool> public_words(Words words) const;

  // Hashes of all the ends of phrases, because a linker stores a literal in a longer one's end.
  std::unordered_set<std::uint64_t> phrases_;
  std::unordered_set<std::string> connectors_;  // single words beside a placeholder
  std::unordered_set<std::string> names_;
  api::Regex measure_;
};

}  // namespace skiff::diagnostics

// Compiles regular expressions that come from users, in bounded time and memory. RE2 limits only
// the size of the program: parsing a Unicode class takes up to 0.3 ms, and the time to finish a
// program is its size times the number of optional parts that end in one place.
//
// Costs are in units of about 0.1 microseconds, and depend only on the pattern. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/base/task.hpp"

namespace re2 {
class RE2;
}

namespace skiff::api {

// Returns a lower bound of the cost of compiling `pattern`. Linear in its length.
std::size_t min_regex_cost(std::string_view pattern) noexcept;

// Whether compiling `pattern` is known to take only a few milliseconds. Linear in its length.
bool is_small_regex(std::string_view pattern) noexcept;

// Patterns whose min_regex_cost() is higher are invalid.
inline constexpr std::size_t kMaxRegexCost = 500'000;

enum class RegexUse : std::uint8_t {
  schema,      // in a CRD; may take 0.3 s to compile, usually on a worker thread
  expression,  // in other CEL expressions, with the same limit
  route,       // a tenth of that limit; "." also matches line breaks
  byte_route,  // the same, for text that need not be UTF-8
};

class Regex {
 public:
  Regex(std::string_view pattern, RegexUse use);
  ~Regex();
  Regex(const Regex&) = delete;
  Regex& operator=(const Regex&) = delete;

  // Returns the pattern from a bounded cache of this thread. Adds the cost to `*spent` if it had to
  // be compiled.
  static std::shared_ptr<const Regex> cached(std::string_view pattern, RegexUse use,
                                             std::size_t* spent = nullptr);

  // Null if the pattern is invalid or too expensive; error() then says why, in Go's wording.
  const re2::RE2* get() const noexcept { return compiled_.get(); }
  const std::string& error() const noexcept { return error_; }
  std::size_t cost() const noexcept { return cost_; }
  // The most steps that searching `text` can take. A step takes up to 10 ns.
  std::size_t match_steps(std::string_view text) const noexcept { return text.size() * width_; }
  // Whether the pattern is valid and matches a part of `text`.
  bool partial_match(std::string_view text) const;

 private:
  std::unique_ptr<const re2::RE2> compiled_;
  std::string error_;
  std::size_t cost_ = 0;
  std::size_t width_ = 0;      // states that can be active at once
  std::size_t max_bytes_ = 0;  // including the states that RE2 caches while it matches
};

struct RegexVerdict {
  bool valid = false;
  std::size_t cost = 0;
};
// For patterns that another process matches. A bounded cache of this thread keeps the result.
RegexVerdict check_regex(std::string_view pattern, RegexUse use);
// The same for the event loop, whose cache it fills. It suspends for a new pattern, and compiles
// that on a worker thread unless it is small.
Task<RegexVerdict> check_regex_offloading(std::string pattern, RegexUse use);

}  // namespace skiff::api

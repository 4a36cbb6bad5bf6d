#include "skiff/api/regex.hpp"

#include <re2/re2.h>

#include <algorithm>
#include <map>

#include "go_pattern.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxExpansion = 20'000;

// Upper bounds that do not depend on parsing the pattern exactly as RE2 does.
struct PatternShape {
  std::size_t unicode_classes = 0;
  std::size_t expansion = 0;    // characters that repetitions add, up to kMaxExpansion
  std::size_t repetitions = 0;  // the sum of their counts
  std::size_t named_classes = 0;
  std::size_t branches = 0;  // optional parts and alternatives
};

PatternShape shape_of_pattern(std::string_view pattern) {
  constexpr std::size_t kMaxCount = 1000;  // RE2's limit for a repetition
  constexpr std::size_t kAtom = 4;         // a character or a small class
  const bool may_fold_case = pattern.find("(?") != std::string_view::npos;
  PatternShape out;
  std::size_t position = 0;
  std::size_t operand = 0, count = 0;  // of the repetition {n,m} that is being read
  bool is_range = false;
  char previous = 0;
  for (const char c : pattern) {
    if (previous == '\\' && (c == 'p' || c == 'P')) ++out.unicode_classes;
    // A range that ends beyond ASCII is folded character by character.
    if (may_fold_case && previous == '-' && (c == '\\' || (c & 0x80) != 0)) ++out.unicode_classes;
    if (previous == '[' && c == ':') ++out.named_classes;
    if (c == '?' || c == '*' || c == '+' || c == '|') ++out.branches;
    if (c >= '0' && c <= '9') {
      count = std::min(count * 10 + static_cast<std::size_t>(c - '0'), kMaxCount);
    } else {
      out.expansion = std::min(out.expansion + operand * count, kMaxExpansion);
      if (operand != 0) out.repetitions += count;
      if (is_range) out.branches += count;
      is_range = c == ',' && operand != 0;
      count = 0;
      // A group, or what precedes an empty \Q\E, is at most everything so far.
      if (c == '{') operand = previous == ')' || previous == 'E' ? position + out.expansion : kAtom;
      if (c != '{' && c != ',') operand = 0;
    }
    previous = c;
    ++position;
  }
  return out;
}

// RE2 expands repetitions before it applies its size limit, and searches the rest of the pattern
// for the end of each "[:".
std::size_t parse_cost(std::string_view pattern, const PatternShape& shape) {
  constexpr std::size_t kUnicodeClass = 3000, kSquaredBytesPerUnit = 2000, kSearchedPerUnit = 300;
  const std::size_t size = pattern.size();
  return size + size * size / kSquaredBytesPerUnit + size * shape.named_classes / kSearchedPerUnit +
         shape.unicode_classes * kUnicodeClass + 2 * shape.repetitions;
}

// Whether the pattern is anchored and has one counted repetition as its only operator, such as
// `^[a-z]{1,253}$`. Only one of the repetition's copies can then be active.
bool is_single_repetition(std::string_view pattern) {
  return pattern.starts_with('^') && std::ranges::count(pattern, '{') == 1 &&
         pattern.find_first_of("(|?*+") == std::string_view::npos;
}

std::unique_ptr<const re2::RE2> compile_within(std::string_view pattern, RegexUse use,
                                               std::size_t max_bytes) {
  re2::RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(static_cast<std::int64_t>(max_bytes));
  options.set_dot_nl(use == RegexUse::route || use == RegexUse::byte_route);
  if (use == RegexUse::byte_route) options.set_encoding(re2::RE2::Options::EncodingLatin1);
  const bool is_go = use == RegexUse::schema || use == RegexUse::expression;
  return std::make_unique<const re2::RE2>(is_go ? re2_spelling(pattern) : std::string(pattern),
                                          options);
}

// Forgets everything once the entries exceed `kMaxBytes`.
template <class T, std::size_t kMaxBytes>
class PatternCache {
 public:
  const T* find(std::string_view pattern, RegexUse use) const {
    const auto& entries = by_use_[static_cast<std::size_t>(use)];
    const auto at = entries.find(pattern);
    return at != entries.end() ? &at->second : nullptr;
  }
  T add(std::string_view pattern, RegexUse use, T value, std::size_t bytes) {
    constexpr std::size_t kEntryBytes = 100;
    if (bytes_ > kMaxBytes) *this = {};
    bytes_ += kEntryBytes + pattern.size() + bytes;
    by_use_[static_cast<std::size_t>(use)].emplace(pattern, value);
    return value;
  }

 private:
  std::map<std::string, T, std::less<>> by_use_[static_cast<std::size_t>(RegexUse::byte_route) + 1];
  std::size_t bytes_ = 0;
};

// Of the process, because a strand that has offloaded a check may repeat it on another thread.
ThreadMutex verdicts_mutex;                                                       // NOLINT
PatternCache<RegexVerdict, 4U << 20U> verdicts SKIFF_GUARDED_BY(verdicts_mutex);  // NOLINT

std::optional<RegexVerdict> find_verdict(std::string_view pattern, RegexUse use) {
  const ThreadLock lock(verdicts_mutex);
  const RegexVerdict* known = verdicts.find(pattern, use);
  return known != nullptr ? std::optional(*known) : std::nullopt;
}

RegexVerdict add_verdict(std::string_view pattern, RegexUse use, RegexVerdict verdict) {
  const ThreadLock lock(verdicts_mutex);
  return verdicts.add(pattern, use, verdict, 0);
}

RegexVerdict compile_and_check(std::string_view pattern, RegexUse use) {
  const Regex regex(pattern, use);
  return {regex.get() != nullptr, regex.cost()};
}

}  // namespace

std::size_t min_regex_cost(std::string_view pattern) noexcept {
  return parse_cost(pattern, shape_of_pattern(pattern));
}

bool is_small_regex(std::string_view pattern) noexcept {
  constexpr std::size_t kMaxSize = 2000, kMaxBranches = 300;
  if (pattern.size() > kMaxSize) return false;
  const PatternShape shape = shape_of_pattern(pattern);
  return shape.unicode_classes == 0 && pattern.size() + shape.expansion <= kMaxSize &&
         shape.branches <= kMaxBranches;
}

Regex::Regex(std::string_view pattern, RegexUse use) {
  constexpr std::size_t kBytesPerInstruction = 12;  // of RE2's max_mem
  constexpr std::size_t kMinBytes = 64 * 1024, kStateBytesPerInstruction = 256;
  constexpr std::size_t kSmallProgram = 200;  // kMinBytes has room for its states
  constexpr std::size_t kInstructionCost = 3, kBranchesPerUnit = 80;
  const PatternShape shape = shape_of_pattern(pattern);
  const std::size_t parsing = parse_cost(pattern, shape);
  if (parsing > kMaxRegexCost) {
    error_ = "error parsing regexp: expression too large";
    cost_ = pattern.size() / 16;
    return;
  }
  // Policies use patterns such as `\pL{1,256}`, too. CEL's cost limit allows few compilations.
  const bool large = use == RegexUse::schema || use == RegexUse::expression;
  const std::size_t max_product = large ? 160'000'000 : 24'000'000;  // instructions and branches
  const std::size_t limit = std::min<std::size_t>(
      large ? 8U << 20U : 1U << 20U, max_product / (shape.branches + 1) * kBytesPerInstruction);
  // Memory that the program does not need would fill with cached states, so start with little.
  max_bytes_ = std::min(kMinBytes, limit);
  auto result = compile_within(pattern, use, max_bytes_);
  cost_ = parsing;
  const auto size = [&] { return static_cast<std::size_t>(result->ProgramSize()); };
  const auto too_large = [&] { return result->error_code() == re2::RE2::ErrorPatternTooLarge; };
  if (max_bytes_ < limit && (result->ok() ? size() > kSmallProgram : too_large())) {
    max_bytes_ =
        result->ok() ? std::min(kMinBytes + size() * kStateBytesPerInstruction, limit) : limit;
    result = compile_within(pattern, use, max_bytes_);
    cost_ += parsing;
  }
  if (!result->ok()) {
    error_ = "error parsing regexp: " + go_pattern_error(pattern, result->error());
    if (too_large()) cost_ += max_bytes_ / kBytesPerInstruction * kInstructionCost;
    max_bytes_ = error_.size();
    return;
  }
  cost_ += size() * kInstructionCost + size() * shape.branches / kBranchesPerUnit;
  // A Unicode class has a thousand instructions, of which few are active.
  width_ = size();
  if (shape.expansion < kMaxExpansion) width_ = std::min(width_, pattern.size() + shape.expansion);
  if (is_single_repetition(pattern)) width_ = std::min(width_, pattern.size());
  compiled_ = std::move(result);
}

Regex::~Regex() = default;

std::shared_ptr<const Regex> Regex::cached(std::string_view pattern, RegexUse use,
                                           std::size_t* spent) {
  static thread_local PatternCache<std::shared_ptr<const Regex>, 20U << 20U> cache;
  if (const auto* known = cache.find(pattern, use)) return *known;
  const auto created = std::make_shared<const Regex>(pattern, use);
  if (spent != nullptr) *spent += created->cost();
  return cache.add(pattern, use, created, created->max_bytes_);
}

bool Regex::partial_match(std::string_view text) const {
  return compiled_ && re2::RE2::PartialMatch({text.data(), text.size()}, *compiled_);
}

RegexVerdict check_regex(std::string_view pattern, RegexUse use) {
  if (const auto known = find_verdict(pattern, use)) return *known;
  return add_verdict(pattern, use, compile_and_check(pattern, use));
}

Task<RegexVerdict> check_regex_offloading(std::string pattern, RegexUse use) {
  if (const auto known = find_verdict(pattern, use)) co_return *known;
  if (is_small_regex(pattern)) {
    co_await yield();
    co_return check_regex(pattern, use);
  }
  RegexVerdict result{false, kMaxRegexCost};  // if the step reaches a limit
  if (co_await run_offloading("skiff:patterns", [&] {
        return offload([&] { result = compile_and_check(pattern, use); });
      }))
    add_verdict(pattern, use, result);
  co_return result;
}

}  // namespace skiff::api

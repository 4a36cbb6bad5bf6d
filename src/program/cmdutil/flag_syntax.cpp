#include "flag_syntax.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace skiff::cmdutil {
namespace {

class CommandLineSplitter {
 public:
  CommandLineSplitter(std::span<const FlagSyntax> flags, std::span<const std::string> args)
      : flags_(flags), rest_(args) {}

  Result<SplitCommandLine> split() && {
    while (!rest_.empty() && !out_.unknown_flag) {
      const std::string& word = take_word();
      if (word == "--") {
        while (!rest_.empty()) out_.positional.push_back(take_word());
      } else if (word.starts_with("--")) {
        SKIFF_CHECK(read_long_flag(word));
      } else if (word.starts_with('-') && word != "-") {
        SKIFF_CHECK(read_short_flags(word));
      } else {
        out_.positional.push_back(word);
      }
    }
    return std::move(out_);
  }

 private:
  using FlagPosition = std::span<const FlagSyntax>::iterator;

  const std::string& take_word() {
    const std::string& word = rest_.front();
    rest_ = rest_.subspan(1);
    return word;
  }

  // --name or --name=value
  Result<void> read_long_flag(const std::string& word) {
    const std::size_t equals = word.find('=');
    const std::string spelling = word.substr(0, equals);
    const auto flag = std::ranges::find(flags_, spelling.substr(2), &FlagSyntax::name);
    if (flag == flags_.end()) {
      out_.unknown_flag = spelling;
      return {};
    }
    if (equals == std::string::npos) return use(flag, std::nullopt, word);
    return use(flag, word.substr(equals + 1), word);
  }

  // -abc, -abcVALUE or -abc=VALUE. Only the last of the flags can have a value.
  Result<void> read_short_flags(const std::string& word) {
    for (std::size_t i = 1; i < word.size(); ++i) {
      const auto flag = std::ranges::find(flags_, word[i], &FlagSyntax::short_name);
      if (flag == flags_.end()) {
        out_.unknown_flag = std::string{'-', word[i]};
        return {};
      }
      const std::string after = word.substr(i + 1);
      if (after.starts_with('=')) return use(flag, after.substr(1), word);
      if (flag->needs_value && !after.empty()) return use(flag, after, word);
      SKIFF_CHECK(use(flag, std::nullopt, word));
    }
    return {};
  }

  // A flag that needs a value and has none in its own word takes the next word, whatever that is.
  Result<void> use(FlagPosition flag, std::optional<std::string> value, const std::string& word) {
    if (flag->needs_value && !value) {
      if (rest_.empty()) return bad_request(fmt::format("flag {} needs a value", word));
      value = take_word();
    }
    out_.uses.push_back({static_cast<std::size_t>(flag - flags_.begin()), std::move(value)});
    return {};
  }

  std::span<const FlagSyntax> flags_;
  std::span<const std::string> rest_;
  SplitCommandLine out_;
};

}  // namespace

Result<SplitCommandLine> split_command_line(std::span<const FlagSyntax> flags,
                                            std::span<const std::string> args) {
  for (auto flag = flags.begin(); flag != flags.end(); ++flag) {
    const auto shares_a_name = [&](const FlagSyntax& other) {
      return other.name == flag->name ||
             (other.short_name != '\0' && other.short_name == flag->short_name);
    };
    SKIFF_ENSURE(std::none_of(flags.begin(), flag, shares_a_name), "two flags share a name");
  }
  return CommandLineSplitter(flags, args).split();
}

}  // namespace skiff::cmdutil

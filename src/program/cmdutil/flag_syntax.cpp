// The only file that includes CLI11, which is slow to compile.
#include "flag_syntax.hpp"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>

namespace skiff::cmdutil {
namespace {

// Unlike Go, CLI11 reads "--name=" as "--name", and "-n=x" as the value "=x". So the first "=" of
// each flag is followed by a character that no argument can contain while CLI11 parses it.
constexpr char kValueMark = '\0';

std::string mark_value(std::string arg) {
  const std::size_t equals = arg.find('=');
  if (arg.starts_with('-') && equals != arg.npos) arg.insert(equals + 1, 1, kValueMark);
  return arg;
}

std::string without_mark(std::string text) {
  if (text.starts_with(std::string{'=', kValueMark})) text.erase(0, 1);
  std::erase(text, kValueMark);
  return text;
}

void add_remaining(const std::vector<std::string>& remaining, SplitCommandLine& out) {
  bool after_flags = false;
  for (const std::string& arg : remaining) {
    if (after_flags || arg.size() < 2 || arg[0] != '-') {
      out.positional.push_back(without_mark(arg));
    } else if (arg == "--") {
      after_flags = true;
    } else if (out.unknown_flag.empty()) {
      out.unknown_flag = arg.substr(0, arg[1] == '-' ? arg.find('=') : 2);
    }
  }
}

}  // namespace

Result<SplitCommandLine> split_command_line(std::span<const FlagSyntax> flags,
                                            std::span<const std::string> args) {
  CLI::App app;
  app.set_help_flag();
  app.allow_extras();
  std::vector<const CLI::Option*> options;
  for (const FlagSyntax& flag : flags) {
    std::string names = "--" + flag.name;
    if (flag.short_name != '\0') names += fmt::format(",-{}", flag.short_name);
    options.push_back((flag.needs_value ? app.add_option(names) : app.add_flag(names))->take_all());
  }
  // CLI11 reads "-i=false" as the two flags -i and -=.
  const CLI::Option* switch_value = options.emplace_back(app.add_option("-=")->take_all());

  std::vector<std::string> reversed;
  std::transform(args.rbegin(), args.rend(), std::back_inserter(reversed), mark_value);
  try {
    app.parse(reversed);
  } catch (const CLI::ArgumentMismatch&) {
    return bad_request(fmt::format("flag {} needs a value", args.back()));
  } catch (const CLI::ParseError& error) {
    return bad_request(error.what());
  }

  SplitCommandLine out;
  std::vector<std::size_t> seen(options.size());
  for (const CLI::Option* option : app.parse_order()) {
    const auto flag =
        static_cast<std::size_t>(std::ranges::find(options, option) - options.begin());
    const std::string& value = option->results().at(seen[flag]++);
    if (option != switch_value) {
      const bool has_value = flags[flag].needs_value || value.starts_with(kValueMark);
      out.uses.push_back({flag, has_value ? std::optional(without_mark(value)) : std::nullopt});
    } else if (!out.uses.empty() && !out.uses.back().value) {
      out.uses.back().value = without_mark(value);
    } else {
      out.unknown_flag = "-=";
    }
  }
  add_remaining(app.remaining(), out);
  return out;
}

}  // namespace skiff::cmdutil

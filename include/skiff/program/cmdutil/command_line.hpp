// Runs a command: its flags and arguments, --help, error messages and the exit code.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::cmdutil {

// A command declares its flags, calls parse() once, and returns any error to run_command().
class CommandLine : public Flags {
 public:
  // How many positional arguments are accepted.
  struct Count {
    std::size_t min;
    std::size_t max = min;
  };
  static constexpr std::size_t kUnlimited = SIZE_MAX;
  struct Subcommand {
    std::string_view name;
    Count arguments = {0, 0};
    // These flags are refused with the subcommands that do not list them.
    std::vector<std::string> flags = {};
  };

  // `name` starts each error message: "skiff token". `args` are the words after it. The help shows
  // `note` as a paragraph after the usage.
  CommandLine(std::string name, std::vector<std::string> args, std::string note = "");

  // Adds --help, sets the flags, and returns the positional arguments. `usage` is the start of the
  // help, and ends with a newline. A request for help is an error that run_command() prints.
  Result<std::vector<std::string>> parse(std::string usage, Count count = {0, 0});
  // The same if the first argument must be one of `subcommands`, which is added to the name.
  Result<std::vector<std::string>> parse_subcommand(std::string usage,
                                                    const std::vector<Subcommand>& subcommands);

  // parse() refuses empty arguments, and empty values of flags other than lists and TEXT, so that a
  // script's unset variable cannot mean "all" or "the default". These turn that off.
  void allow_empty_arguments() { allows_empty_arguments_ = true; }
  void allow_empty_values() { allows_empty_values_ = true; }

  // Before parse(): if the first word is `subcommand`, moves it to the name. For a subcommand with
  // its own flags and help.
  bool take_subcommand(std::string_view subcommand);
  // Before parse(): removes "--", and removes and returns the words after it.
  std::vector<std::string> take_after_dashes();
  std::vector<std::string>& args() { return args_; }
  void set_name(std::string name) { name_ = std::move(name); }

  // After parse(): the error that prints the help to standard error.
  Error usage_error() const;
  // Prints `error`, and returns the exit code for it.
  int report(const Error& error) const;

 private:
  std::string help_text() const;
  Result<void> check_count(std::span<const std::string> arguments, Count count) const;

  std::string name_;
  std::vector<std::string> args_;
  std::string note_;
  std::string usage_;
  bool allows_empty_arguments_ = false;
  bool allows_empty_values_ = false;
};

// Returns the exit code.
using CommandMain = Result<int> (*)(CommandLine& line);
// Runs `main`, prints its error if it fails, and returns the exit code.
int run_command(CommandMain main, CommandLine line);

// Adapts a program that reads its arguments and prints its errors by itself.
template <int (*Main)(std::vector<std::string>)>
Result<int> with_raw_arguments(CommandLine& line) {
  return Main(std::move(line.args()));
}

// Runs `task` on a new event loop. Returns its error, or the exit code 0.
Result<int> run_task(const std::function<Task<Result<void>>(Env)>& task);

// The question that every command asks before it deletes data.
// If standard input is a terminal, asks there whether to delete `target`, and fails unless the
// answer is yes. Otherwise succeeds. Blocks.
Result<void> confirm_deletion(const std::string& target);

// The flag -o of the commands that list or report something.

class OutputFlag {
 public:
  // Adds --output. With `names`, it also takes "name". *this must outlive `flags`.
  void add_to(Flags& flags, bool names = false);

  bool json() const { return format_ == Format::json; }
  bool names() const { return format_ == Format::name; }

 private:
  enum class Format : std::uint8_t { text, json, name };

  Format format_ = Format::text;
};

// Writes `document` to standard output.
void print_json(const api::Value& document);

}  // namespace skiff::cmdutil

#include "skiff/program/cmdutil/command_line.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::cmdutil {
namespace {

// The message of both is the help.
constexpr ErrorReason kHelpRequested{"HelpRequested"};
constexpr ErrorReason kWrongUsage{"WrongUsage"};

Task<void> store_result(Task<Result<void>> task, Result<void>* result) {
  *result = co_await std::move(task);
}

}  // namespace

CommandLine::CommandLine(std::string name, std::vector<std::string> args, std::string note)
    : name_(std::move(name)), args_(std::move(args)), note_(std::move(note)) {}

Result<std::vector<std::string>> CommandLine::parse(std::string usage, Count count) {
  usage_ = std::move(usage);
  const bool& wants_help = value("help", false, "", "show this help", 'h');
  SKIFF_TRY(std::vector<std::string> arguments, Flags::parse(args_));
  if (wants_help) return make_error(Code::canceled, kHelpRequested, help_text());
  SKIFF_CHECK(check_count(arguments, count));
  if (!allows_empty_arguments_ && contains(arguments, ""))
    return bad_request("an argument is empty");
  for (const Setting& flag : settings()) {
    if (allows_empty_values_ || flag.value_name == "TEXT" || flag.value_name.ends_with("..."))
      continue;
    if (flag.value.empty())
      return bad_request(fmt::format("the value of --{} is empty", flag.name));
  }
  return arguments;
}

Result<std::vector<std::string>> CommandLine::parse_subcommand(
    std::string usage, const std::vector<Subcommand>& subcommands) {
  SKIFF_TRY(std::vector<std::string> arguments, parse(std::move(usage), {1, kUnlimited}));
  const auto chosen = std::ranges::find(subcommands, arguments.front(), &Subcommand::name);
  if (chosen == subcommands.end()) return usage_error();
  name_ += " " + arguments.front();
  SKIFF_CHECK(check_count(std::span(arguments).subspan(1), chosen->arguments));
  for (const Subcommand& other : subcommands) {
    for (const std::string& flag : other.flags) {
      if (!given(flag) || contains(chosen->flags, flag)) continue;
      return bad_request(fmt::format("--{} can only be used with {}", flag, other.name));
    }
  }
  return arguments;
}

Result<void> CommandLine::check_count(std::span<const std::string> arguments, Count count) const {
  if (arguments.size() < count.min) return usage_error();
  if (arguments.size() <= count.max) return {};
  return bad_request(
      fmt::format("unexpected argument \"{}\"; --help shows the usage", arguments[count.max]));
}

bool CommandLine::take_subcommand(std::string_view subcommand) {
  if (args_.empty() || args_.front() != subcommand) return false;
  name_ += " " + args_.front();
  args_.erase(args_.begin());
  return true;
}

std::vector<std::string> CommandLine::take_after_dashes() {
  const auto dashes = std::ranges::find(args_, "--");
  if (dashes == args_.end()) return {};
  std::vector<std::string> after(dashes + 1, args_.end());
  args_.erase(dashes, args_.end());
  return after;
}

std::string CommandLine::help_text() const {
  return fmt::format("{}\n{}Flags:\n{}", usage_, note_.empty() ? "" : note_ + "\n\n", help());
}

Error CommandLine::usage_error() const {
  return make_error(Code::bad_request, kWrongUsage, help_text());
}

int CommandLine::report(const Error& error) const {
  if (error.reason == kHelpRequested) {
    print_out("{}", error.message);
    return 0;
  }
  const std::string text =
      error.reason == kWrongUsage ? error.message : fmt::format("{}: {}\n", name_, error.message);
  std::fflush(stdout);
  print_err("{}", text);
  return 1;
}

int run_command(CommandMain main, CommandLine line) {
  const Result<int> result = main(line);
  const int code = result ? *result : line.report(result.error());
  const Result<void> written = flush_output();
  return code == 0 && !written ? line.report(written.error()) : code;
}

Result<int> run_task(const std::function<Task<Result<void>>(Env)>& task) {
  Result<void> result = Error{Code::canceled, "interrupted"};
  run_standalone([&](Env env) { return store_result(task(env), &result); });
  SKIFF_CHECK(result);
  return 0;
}

Result<void> confirm_deletion(const std::string& target) {
  if (::isatty(STDIN_FILENO) != 1) return {};
  // Not on standard output or error, which may be redirected, as in `2>&1 | tee log`.
  std::fflush(nullptr);
  const char* name = ::ttyname(STDIN_FILENO);
  const UniqueFd reopened(name != nullptr ? ::open(name, O_WRONLY | O_NOCTTY | O_CLOEXEC) : -1);
  const int terminal = reopened.get() >= 0 ? reopened.get() : STDIN_FILENO;
  const std::string question = fmt::format("Delete {}? [y/N] ", escape_controls(target));
  if (::write(terminal, question.data(), question.size()) < 0) {
    return errno_error(errno, "failed to ask on the terminal; pass --yes to delete without asking");
  }
  std::string line;
  for (int c = std::getchar(); c != EOF && c != '\n'; c = std::getchar()) {
    line += static_cast<char>(c);
  }
  if (iequals(line, "y") || iequals(line, "yes")) return {};
  return bad_request("nothing was deleted");
}

void OutputFlag::add_to(Flags& flags, bool names) {
  const auto formats = names ? Choice<Format>{{"json", Format::json}, {"name", Format::name}}
                             : Choice<Format>{{"json", Format::json}};
  flags.add(
      "output", &format_, "FORMAT",
      names ? "output format: json or name (default: text)" : "output format: json (default: text)",
      formats, 'o');
}

void print_json(const api::Value& document) {
  print_out("{}\n", api::to_json(document, 2));
  std::fflush(stdout);
}

}  // namespace skiff::cmdutil

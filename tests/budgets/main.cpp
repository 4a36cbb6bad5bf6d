// budgets check FILE: compares the allocations of the main operations with their budgets.
// budgets record FILE: writes the measured figures as the new budgets.
#include <fmt/format.h>

#include <fstream>
#include <map>
#include <sstream>

#include "counter.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::budgets {
namespace {

constexpr double kMaxRatio = 1.03;
// A budget far above the actual cost would hide the next regression.
constexpr double kMinRatio = 0.85;

std::string format_table(const Costs& costs) {
  std::string text = "# The mean cost of each operation. Written by ./dev budgets.\n";
  text += fmt::format("{:<36} {:>12} {:>10}\n", "# operation", "allocations", "bytes");
  for (const Cost& cost : costs) {
    text +=
        fmt::format("{:<36} {:>12.1f} {:>10.0f}\n", cost.operation, cost.allocations, cost.bytes);
  }
  return text;
}

Result<std::map<std::string, Cost>> read_budgets(const std::string& path) {
  std::ifstream file(path);
  if (!file) return errno_error(errno, "failed to open " + path);
  std::map<std::string, Cost> budgets;
  for (std::string line; std::getline(file, line);) {
    if (line.empty() || line.starts_with('#')) continue;
    Cost budget;
    std::istringstream fields(line);
    fields >> budget.operation >> budget.allocations >> budget.bytes;
    if (!fields || budget.allocations <= 0 || budget.bytes <= 0) {
      return Error{Code::invalid, "failed to parse \"" + line + "\" in " + path};
    }
    budgets[budget.operation] = budget;
  }
  return budgets;
}

std::string compare(const std::string& operation, const char* unit, double actual, double budget) {
  const double ratio = actual / budget;
  if (ratio >= kMinRatio && ratio <= kMaxRatio) return "";
  return fmt::format("{}: {:.1f} {}, {:+.0f}% against the budget of {:.1f}; {}\n", operation,
                     actual, unit, (ratio - 1) * 100, budget,
                     ratio > 1 ? "make it cheaper, or raise the budget if the cost is justified"
                               : "lower the budget");
}

Result<void> check(const Costs& costs, const std::string& path) {
  SKIFF_TRY(auto budgets, read_budgets(path));
  std::string problems;
  for (const Cost& cost : costs) {
    const auto entry = budgets.extract(cost.operation);
    if (!entry) {
      problems += cost.operation + ": has no budget\n";
      continue;
    }
    const Cost& budget = entry.mapped();
    problems += compare(cost.operation, "allocations", cost.allocations, budget.allocations);
    problems += compare(cost.operation, "bytes", cost.bytes, budget.bytes);
  }
  for (const auto& unused : budgets) problems += unused.first + ": is not measured\n";
  if (problems.empty()) return {};
  return Error{Code::invalid, problems + "To record the current figures, run ./dev budgets"};
}

Result<void> record(const Costs& costs, const std::string& path) {
  std::ofstream file(path);
  if (file << format_table(costs) << std::flush) return {};
  return errno_error(errno, "failed to write " + path);
}

int run(std::string_view command, const std::string& path) {
  if (command != "check" && command != "record") {
    fmt::print(stderr, "usage: budgets check|record FILE\n");
    return 2;
  }
  exclude_openssl();
  log::set_level(log::Level::error);
  Costs costs;
  measure_api(costs);
  measure_http(costs);
  fmt::print("{}", format_table(costs));
  const Result<void> done = command == "check" ? check(costs, path) : record(costs, path);
  if (!done) fmt::print("\n{}\n", done.error().message);
  return done ? 0 : 1;
}

}  // namespace
}  // namespace skiff::budgets

int main(int argc, char** argv) {
  return argc == 3 ? skiff::budgets::run(argv[1], argv[2]) : skiff::budgets::run("", "");
}

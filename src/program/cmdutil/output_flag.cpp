#include "skiff/program/cmdutil/output_flag.hpp"

#include <cstdio>

namespace skiff::cmdutil {

void OutputFlag::add_to(Flags& flags, bool names) {
  takes_names_ = names;
  flags.add(
      "output", &format_, "FORMAT",
      names ? "output format: json or name (default: text)" : "output format: json (default: text)",
      'o');
}

Result<void> OutputFlag::check() const {
  if (format_.empty() || json() || (takes_names_ && names())) return {};
  return bad_request("--output " + format_ + ": expected json" + (takes_names_ ? " or name" : ""));
}

Result<void> OutputFlag::check(std::string_view subcommand, std::string_view supported) const {
  if (format_.empty() || subcommand == supported) return check();
  return bad_request("--output can only be used with " + std::string(supported));
}

void print_json(const api::Value& document) {
  std::printf("%s\n", api::to_json(document, 2).c_str());
  std::fflush(stdout);
}

}  // namespace skiff::cmdutil

// The flag -o of the commands that list or report something.
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::cmdutil {

class OutputFlag {
 public:
  // Adds --output. With `names`, it also takes "name". *this must outlive `flags`.
  void add_to(Flags& flags, bool names = false);
  // Fails with bad_request for an unknown format.
  Result<void> check() const;
  // For commands with subcommands: also fails if the flag was given to another than `supported`.
  Result<void> check(std::string_view subcommand, std::string_view supported) const;

  bool json() const { return format_ == "json"; }
  bool names() const { return format_ == "name"; }

 private:
  std::string format_;
  bool takes_names_ = false;
};

// Writes `document` to standard output.
void print_json(const api::Value& document);

}  // namespace skiff::cmdutil

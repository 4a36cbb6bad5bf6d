#include "skiff/program/cmdutil/output_flag.hpp"

#include <cstdio>

#include "skiff/lib/base/print.hpp"

namespace skiff::cmdutil {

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

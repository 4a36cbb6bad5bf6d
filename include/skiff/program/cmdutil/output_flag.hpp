// The flag -o of the commands that list or report something.
#pragma once

#include <cstdint>

#include "skiff/api/value.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::cmdutil {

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

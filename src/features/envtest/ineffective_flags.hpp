// The flags of kube-apiserver and etcd that change nothing in skiff. A test suite that passes one
// must still start, so they are accepted with a warning.
#pragma once

#include <deque>
#include <span>
#include <string>
#include <string_view>

#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::envtest {

struct IneffectiveFlag {
  enum class Syntax : std::uint8_t { value, boolean };

  std::string_view name;
  Syntax syntax = Syntax::value;
  // The value that asks for what skiff does anyway, and so gets no warning. "": there is none.
  std::string_view satisfied_by = {};
};

// Of kube-apiserver 1.34 to 1.36, and of etcd 3.4 to 3.6, including the deprecated ones.
std::span<const IneffectiveFlag> ineffective_apiserver_flags();
std::span<const IneffectiveFlag> ineffective_etcd_flags();

class IneffectiveFlags {
 public:
  // Adds `table` to `flags`. This object must outlive their parsing.
  IneffectiveFlags(cmdutil::Flags& flags, std::span<const IneffectiveFlag> table);

  // After parsing: prints a warning for each that was given.
  void warn() const;

 private:
  struct Entry {
    IneffectiveFlag flag;
    std::optional<std::string> value = {};
    std::optional<bool> enabled = {};
  };

  std::deque<Entry> entries_;
};

// Prints to standard error that `subject`, such as "--watch-cache", has no effect.
void warn_of_no_effect(std::string_view subject);

}  // namespace skiff::envtest

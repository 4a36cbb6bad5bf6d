// Formatted output of commands; components use log.hpp. Unlike fmt::print, these do not throw if
// a write fails. They leave the stream's error flag set, which cmdutil::run_command() reports.
#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <string>
#include <utility>

namespace skiff {

template <class... T>
void print_to(std::FILE* stream, fmt::format_string<T...> format, T&&... arguments) {
  const std::string text = fmt::format(format, std::forward<T>(arguments)...);
  std::fwrite(text.data(), 1, text.size(), stream);
}

template <class... T>
void print_out(fmt::format_string<T...> format, T&&... arguments) {
  print_to(stdout, format, std::forward<T>(arguments)...);
}

template <class... T>
void print_err(fmt::format_string<T...> format, T&&... arguments) {
  print_to(stderr, format, std::forward<T>(arguments)...);
}

}  // namespace skiff

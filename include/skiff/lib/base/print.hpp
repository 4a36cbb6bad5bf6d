// Formatted output of commands; components use log.hpp. Unlike fmt::print, these do not throw if
// a write fails. They leave the stream's error flag set, which cmdutil::run_command() reports.
#pragma once

#include <fmt/format.h>

#include <cstdio>

namespace skiff {

void vprint_to(std::FILE* stream, fmt::string_view format, fmt::format_args arguments);

template <class... T>
void print_to(std::FILE* stream, fmt::format_string<T...> format, T&&... arguments) {
  vprint_to(stream, format, fmt::make_format_args(arguments...));
}

template <class... T>
void print_out(fmt::format_string<T...> format, T&&... arguments) {
  vprint_to(stdout, format, fmt::make_format_args(arguments...));
}

template <class... T>
void print_err(fmt::format_string<T...> format, T&&... arguments) {
  vprint_to(stderr, format, fmt::make_format_args(arguments...));
}

}  // namespace skiff

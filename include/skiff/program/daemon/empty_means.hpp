// Templates of configuration files leave a setting empty to mean that it is not set.
#pragma once

#include "skiff/program/cmdutil/flag_types.hpp"

namespace skiff::daemon {

template <class T, class Parser>
struct EmptyMeans {
  T unset;
  Parser parser;

  Result<T> operator()(std::string_view given) const {
    if (given.empty()) return unset;
    SKIFF_TRY(auto parsed, parser(given));
    return T(std::move(parsed));
  }
  template <class Value>
  requires requires(const Parser& p, const Value& v) { p.text(v); }
  std::string text(const Value& value) const { return parser.text(value); }
};

// A flag's parser that returns `unset` for "", and is otherwise `parser`.
template <class T, class Parser>
EmptyMeans<T, Parser> empty_means(T unset, Parser parser) {
  return {std::move(unset), std::move(parser)};
}

}  // namespace skiff::daemon

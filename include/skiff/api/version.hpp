// The Kubernetes releases that skiff implements, and the one that this process behaves as.
// emulate() in emulation.hpp selects it. The functions may be called on any thread.
#pragma once

#include <fmt/format.h>

#include <compare>
#include <string>

namespace skiff::api {

// A minor release of Kubernetes: {36} is 1.36.
struct Release {
  int minor = 0;

  std::string text() const { return fmt::format("1.{}", minor); }
  auto operator<=>(const Release&) const = default;
};

inline constexpr Release kOldestRelease{31};
inline constexpr Release kDefaultRelease{36};  // the newest whose conformance suite has run
inline constexpr Release kNewestRelease{37};

// The current release: kDefaultRelease until another one is selected.
Release release();

// The releases that have a rule. A rule that not all have, and that no feature gate switches,
// declares them beside its code or in its row of a table.
struct Releases {
  Release first = kOldestRelease;
  Release last = kNewestRelease;

  static constexpr Releases since(int minor) { return {.first = {minor}}; }
  static constexpr Releases until(int minor) { return {.last = {minor}}; }  // inclusive

  constexpr bool contains(Release one) const { return first <= one && one <= last; }
  bool in_effect() const { return contains(release()); }
};

// "vMAJOR.MINOR.0+skiff": the semantic version that clients parse.
inline std::string git_version() { return "v" + release().text() + ".0+skiff"; }

}  // namespace skiff::api

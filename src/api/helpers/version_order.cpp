#include "skiff/api/version_order.hpp"

#include <compare>

#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

struct VersionRank {
  int stage = 0;  // 3: stable, 2: beta, 1: alpha
  int major = 0;
  int minor = 0;
  auto operator<=>(const VersionRank&) const = default;
};

VersionRank rank_of_version(std::string_view version) {
  constexpr std::string_view kBeta = "beta";
  if (!version.starts_with('v')) return {};
  version.remove_prefix(1);
  if (const auto stable = parse_integer<int>(version)) return {3, *stable};
  const bool beta = version.find(kBeta) != version.npos;
  const std::string_view stage = beta ? kBeta : "alpha";
  const std::size_t at = version.find(stage);
  if (at == version.npos) return {};
  const auto first = parse_integer<int>(version.substr(0, at));
  const auto second = parse_integer<int>(version.substr(at + stage.size()));
  return first && second ? VersionRank{beta ? 2 : 1, *first, *second} : VersionRank{};
}

}  // namespace

bool is_preferred_version(std::string_view a, std::string_view b) {
  const VersionRank x = rank_of_version(a);
  const VersionRank y = rank_of_version(b);
  return x == y ? a < b : x > y;
}

}  // namespace skiff::api

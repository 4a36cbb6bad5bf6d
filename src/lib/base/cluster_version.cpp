#include "skiff/lib/base/cluster_version.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff {

// CONTRIBUTING.md, "Changing a format", says when to change these.
ClusterVersions ClusterVersions::supported() { return {.oldest = 1, .newest = 1}; }

Result<ClusterVersions> ClusterVersions::parse(std::string_view text) {
  if (text.empty()) return ClusterVersions();
  const std::vector<std::string_view> parts = split(text, '-');
  const ClusterVersions out{parse_integer<ClusterVersion>(parts.front()).value_or(0),
                            parse_integer<ClusterVersion>(parts.back()).value_or(0)};
  if (parts.size() == 2 && out.oldest >= kFirstClusterVersion && out.oldest <= out.newest) {
    return out;
  }
  return bad_request("invalid range of cluster versions: expected OLDEST-NEWEST");
}

std::string ClusterVersions::to_string() const { return fmt::format("{}-{}", oldest, newest); }

Result<void> ClusterVersions::check(ClusterVersion version) const {
  if (contains(version)) return {};
  const std::string cause =
      fmt::format("the cluster has version {}, but this skiff supports cluster versions {}; ",
                  version, to_string());
  return Error{
      Code::method_not_allowed,
      cause + (version > newest ? "install a newer skiff, because a finalized upgrade is permanent"
                                : "install the previous release, and run skiff upgrade finalize")};
}

}  // namespace skiff

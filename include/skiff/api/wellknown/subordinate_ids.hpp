#pragma once

namespace skiff::wellknown {

// A label of the nodes of a rootless local cluster: "false" if their user namespace maps only one
// user ID, for lack of uidmap or of ranges in /etc/subuid and /etc/subgid.
inline constexpr const char* kSubordinateIds = "skiff.io/subordinate-ids";

}  // namespace skiff::wellknown

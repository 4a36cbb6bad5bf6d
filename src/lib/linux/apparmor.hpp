// AppArmor's labels, as in /proc/PID/attr/current: "unconfined", "NAME (MODE)", or for stacked
// profiles "NAME//&NAME (MODE)". Pure functions.
#pragma once

#include <string_view>

namespace skiff::sys {

// Whether the label restricts nothing, as is also true of a profile with flags=(unconfined).
bool is_unconfined_label(std::string_view label);
bool apparmor_label_has(std::string_view label, std::string_view profile);

// The source of the profile skiff-default.
std::string_view default_apparmor_policy();

}  // namespace skiff::sys

// The time zones that are built in: generated from the tzdata of the machine that built skiff.
#pragma once

#include <span>
#include <string_view>

namespace skiff::api {

struct TimeZoneFile {
  std::string_view name;
  std::string_view tzif;
};
// Sorted by name.
std::span<const TimeZoneFile> time_zone_files();

}  // namespace skiff::api

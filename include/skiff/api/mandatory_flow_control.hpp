// The flow control objects whose specs cannot be changed. They guarantee that every request has a
// priority level, and that administrators get in.
#pragma once

#include <map>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::api {

using SpecsByName = std::map<std::string, Value, std::less<>>;

SpecsByName mandatory_flow_schema_specs();
// Without the level "exempt", which is mandatory too, but whose shares validation leaves open.
SpecsByName mandatory_priority_level_specs();

}  // namespace skiff::api

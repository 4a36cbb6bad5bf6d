// Values as Go prints them, for messages that upstream makes with %v, %#v and %T.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api {

std::string_view go_type(const Value& v);         // %T: `map[string]interface {}`
std::string go_text(const Value& v, bool typed);  // %v, or with `typed` %#v

}  // namespace skiff::api

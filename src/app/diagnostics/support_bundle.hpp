// Redacts objects for `skiff support`, keeping their state and removing sensitive data. Pure
// functions.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::app {

// Takes out of an object, or of each item of a list: the values of environment variables, arguments
// of containers, annotations (other tools keep whole documents there), and who owns which field.
void redact(api::Value& document);

}  // namespace skiff::app

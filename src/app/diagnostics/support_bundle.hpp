// What `skiff support` may show of an object: its state, and nothing that its owner keeps to
// himself. Pure.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::app {

// Takes out of an object, or of each item of a list: the values of environment variables, arguments
// of containers, annotations (other tools keep whole documents there), and who owns which field.
void redact(api::Value& document);

}  // namespace skiff::app

// Turns the JSON from which tests build their inputs into typed objects.
#pragma once

#include "objects.hpp"

namespace skiff::controllers {

template <class T>
Ptr<T> make_object(Value value) {
  return Ptr<T>(api::Object::make(value));
}

template <class T>
Ptr<T> parse_object(const std::string& yaml) {
  return make_object<T>(api::parse_yaml(yaml).value());
}

inline void set_ready_condition(Value& pod_status, bool ready, WallTime now) {
  set_condition(api::StructEditor(pod_status), {"Ready", ready ? "True" : "False", "", ""}, now);
}

}  // namespace skiff::controllers

#include "diagnostics/support_bundle.hpp"

namespace skiff::app {
namespace {

using api::Value;

constexpr const char* kRedacted = "(redacted)";

void redact_container(Value& container) {
  if (container.has("args")) container.set("args", Value::array({kRedacted}));
  // A shell's script stands behind its name.
  if (Value* command = container.find("command"); command && command->size() > 1) {
    const Value first = command->items().front();
    container.set("command", Value::array({first, kRedacted}));
  }
  Value* environment = container.find("env");
  if (!environment) return;
  for (Value& variable : environment->mutable_items()) {
    if (variable.has("value")) variable.set("value", kRedacted);
  }
}

void redact_metadata(Value& metadata) {
  metadata.erase("managedFields");
  Value* annotations = metadata.find("annotations");
  if (!annotations) return;
  for (api::Member& m : annotations->mutable_members()) m.value = kRedacted;
}

bool holds_containers(std::string_view member) {
  return member == "containers" || member == "initContainers" || member == "ephemeralContainers";
}

}  // namespace

void redact(Value& document) {
  if (document.is_array()) {
    for (Value& item : document.mutable_items()) redact(item);
  }
  if (!document.is_object()) return;
  for (api::Member& m : document.mutable_members()) {
    if (m.name == "metadata" && m.value.is_object()) redact_metadata(m.value);
    if (holds_containers(m.name) && m.value.is_array()) {
      for (Value& container : m.value.mutable_items()) redact_container(container);
    }
    redact(m.value);
  }
}

}  // namespace skiff::app

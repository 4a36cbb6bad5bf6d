#include "support_bundle.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;

constexpr const char* kRedacted = "(redacted)";

// Of a container, a probe or a lifecycle hook. Only the program's name is kept.
void redact_command(Value& owner) {
  if (Value* command = owner.find("command"); command && command->size() > 1) {
    const Value first = command->items().front();
    owner.set("command", Value::array({first, kRedacted}));
  }
}

// Environment variables or HTTP headers.
void redact_values(Value& list) {
  for (Value& item : list.mutable_items()) {
    if (item.has("value")) item.set("value", kRedacted);
  }
}

void redact_container(Value& container) {
  if (container.has("args")) container.set("args", Value::array({kRedacted}));
  redact_command(container);
  if (Value* environment = container.find("env")) redact_values(*environment);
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
    if (m.name == "exec" && m.value.is_object()) redact_command(m.value);
    if (m.name == "httpHeaders" && m.value.is_array()) redact_values(m.value);
    if (holds_containers(m.name) && m.value.is_array()) {
      for (Value& container : m.value.mutable_items()) redact_container(container);
    }
    redact(m.value);
  }
}

}  // namespace skiff::diagnostics

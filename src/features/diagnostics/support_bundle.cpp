#include "support_bundle.hpp"

#include "skiff/api/editors/core.hpp"

namespace skiff::diagnostics {
namespace {

namespace corev1 = api::corev1;
using api::Value;

constexpr const char* kRedacted = "(redacted)";

// Keeps only the program's name. `Owner` is a Container or an ExecAction.
template <class Owner>
void redact_command(api::Editor<Owner> owner) {
  const auto command = owner.view().command();
  if (command.size() > 1) owner.set_command(std::vector<std::string>{command[0], kRedacted});
}

void redact_container(api::Editor<corev1::Container> container) {
  if (container.view().args().is_set()) container.set_args(std::vector<std::string>{kRedacted});
  redact_command(container);
  for (const auto variable : container.env().items()) {
    if (!variable.view().value().empty()) variable.set_value(kRedacted);
  }
}

void redact_metadata(api::Editor<api::metav1::ObjectMeta> metadata) {
  metadata.clear_managed_fields();
  for (const api::Member& annotation : metadata.view().annotations().members()) {
    metadata.annotations().set(annotation.name, kRedacted);
  }
}

bool holds_containers(std::string_view member) {
  return member == "containers" || member == "initContainers" || member == "ephemeralContainers";
}

}  // namespace

// Finds the types by the names of their fields, so that it covers every kind that embeds them.
void redact(Value& document) {
  if (document.is_array()) {
    for (Value& item : document.mutable_items()) redact(item);
  }
  if (!document.is_object()) return;
  for (api::Member& m : document.mutable_members()) {
    if (m.name == "metadata" && m.value.is_object())
      redact_metadata(api::edit<api::metav1::ObjectMeta>(m.value));
    if (m.name == "exec" && m.value.is_object())
      redact_command(api::edit<corev1::ExecAction>(m.value));
    if (m.name == "httpHeaders" && m.value.is_array()) {
      for (Value& header : m.value.mutable_items())
        api::edit<corev1::HTTPHeader>(header).set_value(kRedacted);
    }
    if (holds_containers(m.name) && m.value.is_array()) {
      for (Value& container : m.value.mutable_items())
        redact_container(api::edit<corev1::Container>(container));
    }
    redact(m.value);
  }
}

}  // namespace skiff::diagnostics

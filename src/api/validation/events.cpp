// Validates Events. A write through events.k8s.io is checked in both versions.
#include "skiff/api/views/events.hpp"

#include "skiff/api/utf8.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// Clients cut a message to its limit, also inside a character. The replacement of each remaining
// byte must not make it too long.
std::size_t bytes_added_by_replacement(std::string_view message) {
  constexpr std::size_t kMaxCutBytes = 3;
  std::size_t count = 0;
  for (std::size_t at = 0; count < kMaxCutBytes; ++count, ++at) {
    at = message.find(kReplacementCharacter, at);
    if (at == std::string_view::npos) break;
  }
  return count * (kReplacementCharacter.size() - 1);
}

void check_core_event(const Subject& s) {
  constexpr std::size_t kMaxShortText = 128, kMaxMessage = 1024;
  const corev1::Event event(s.doc);
  const auto& object_namespace = event.involved_object().namespace_();
  const auto& event_namespace = event.metadata().namespace_();
  const bool has_event_time = !event.event_time().empty();
  // Events about objects without a namespace are kept in `default`.
  const bool namespaces_match = object_namespace.empty()
                                    ? event_namespace.empty() || event_namespace == "default" ||
                                          (has_event_time && event_namespace == "kube-system")
                                    : has_event_time || event_namespace == object_namespace;
  if (!namespaces_match)
    s.errors.invalid("involvedObject.namespace", object_namespace,
                     "does not match event.namespace");
  if (!has_event_time) return;
  check_required_text(s.errors, "reportingComponent", event.reporting_component(),
                      label_key_errors);
  const auto check_short_text = [&](const Path& path, std::string_view text) {
    if (text.empty()) s.errors.required(path);
    check_max_bytes(s.errors, path, text, kMaxShortText);
  };
  check_short_text("reportingInstance", event.reporting_instance());
  check_short_text("action", event.action());
  check_short_text("reason", event.reason());
  check_max_bytes(s.errors, "message", event.message(),
                  kMaxMessage + bytes_added_by_replacement(event.message()));
}

void check_new_event(FieldErrors& errors, eventsv1::Event event) {
  if (event.event_time().empty()) errors.required("eventTime");
  check_one_of(errors, "type", event.type(), {"Normal", "Warning"});
  for (const Member& m : event.json().members())
    if (m.name.starts_with("deprecated") && (!m.value.is_object() || !m.value.empty()))
      errors.invalid(Path(m.name), m.value, "needs to be unset");
}

// Only the metadata and series of an existing Event may change.
void check_event(const Subject& s) {
  const eventsv1::Event event(s.doc), old(s.before());
  if (event.has_series() && event.series().json() != old.series().json()) {
    if (event.series().count() < 2)
      s.errors.invalid("series.count", event.series().count(), "should be at least 2");
    if (event.series().last_observed_time().empty()) s.errors.required("series.lastObservedTime");
  }
  if (!s.old) return check_new_event(s.errors, event);
  for (const Field& field : s.resource.type->fields) {
    if (field.name == "metadata" || field.name == "series") continue;
    const Value &now = s.doc[field.name], &before = s.before()[field.name];
    // Conversion leaves the empty strings and structs that only the other version encodes.
    const auto is_unset = [](const Value& v) {
      return !v.is_number() && v.empty() && v.as_string().empty();
    };
    if (!is_unset(now) || !is_unset(before))
      check_immutable(s.errors, Path(field.name), now, before);
  }
}

}  // namespace

const KindRules kEventRules = {
    {"io.k8s.api.core.v1.Event", check_core_event},
    {"io.k8s.api.events.v1.Event", check_event},
};

}  // namespace skiff::api

// Reports unsupported Ingress and Gateway API settings.
#pragma once

#include <map>

#include "skiff/api/client/reconcile.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::ingress {

// Writes a log line and a Warning Event for routing settings that the built-in proxy does not
// implement, each time that an object's list of them changes. Used only on the controllers' strand.
class UnsupportedReporter {
 public:
  explicit UnsupportedReporter(client::EventRecorder* events) : events_(events) {}

  void report(api::ObjectView object, const UnsupportedSettings& settings) {
    const std::vector<std::string> warnings = settings.warnings();
    if (warnings.empty()) return forget(object);
    if (std::exchange(reported_[object.uid()], warnings) == warnings) return;
    emit(object, "TrafficRefused", settings.rejection_message());
    emit(object, "SettingsIgnored", settings.ignored_message());
  }
  // Call when the object has been deleted.
  void forget(api::ObjectView object) { reported_.erase(object.uid()); }

 private:
  void emit(api::ObjectView object, std::string_view reason, const std::string& message) {
    if (message.empty()) return;
    const auto& kind = api::metav1::PartialObjectMetadata(object.json()).kind();
    log::warn("ingress", message, {{"kind", kind}, {"object", object.key().to_string()}});
    events_->event(object, "Warning", reason, message);
  }

  client::EventRecorder* events_;
  std::map<std::string, std::vector<std::string>> reported_;  // by UID
};

}  // namespace skiff::ingress

// Views of the responses of custom.metrics.k8s.io and external.metrics.k8s.io. These groups have no
// schema here, because only adapters serve them.
#pragma once

#include "objects.hpp"

namespace skiff::controllers {

struct AdapterMetric : api::View {
  using View::View;
  const Value& value() const { return json()["value"]; }
  const std::string& timestamp() const { return json()["timestamp"].as_string(); }
  const Value& window_seconds() const { return json()["windowSeconds"]; }
  corev1::ObjectReference described_object() const {
    return corev1::ObjectReference(json()["describedObject"]);
  }
};

inline ListView<AdapterMetric> adapter_metrics(const Value& list) {
  return ListView<AdapterMetric>(list["items"]);
}

}  // namespace skiff::controllers

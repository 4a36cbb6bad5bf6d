// Version conversion for kinds that are served under two group-versions but stored under one:
// Events (core and events.k8s.io), HorizontalPodAutoscalers (autoscaling/v1 and v2) and the kinds
// of flow control (v1 and v1beta3). Custom objects are left as they are; see custom_versions.hpp.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"

namespace skiff::registry {

// Sets kind and apiVersion.
void set_type(api::Value& doc, const api::Resource& resource);

// Convert in place.
void to_stored(const api::Resource& served, api::Value& doc);
void to_served(const api::Resource& served, api::Value& doc);

// Removes the annotations in which autoscaling/v1 carries the fields of v2. If one were stored, the
// next update in v1 would turn it into such a field.
void drop_autoscaler_v1_annotations(api::Value& doc);

// The item as `served` shows it; the same item when nothing differs. For an item that may have been
// corrupted in storage, which is any but that of a new write, use checked_item().
store::ItemPtr served_item(const api::Resource& served, const store::ItemPtr& item);
// Estimates the cost of from_storage(), in the unit of Pacer.
std::size_t conversion_work(const api::Resource& served, const store::Item& item);
// Returns a test of whether a result of summary_of() has all that the columns of `served` read.
std::function<bool(const store::Item&)> summary_has_columns(const api::Resource& served);

}  // namespace skiff::registry

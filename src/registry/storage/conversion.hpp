// Version conversion for kinds that are served under two group-versions but stored under one:
// Events (core and events.k8s.io) and HorizontalPodAutoscalers (autoscaling/v1 and v2).
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/registry/stored_items.hpp"
#include "skiff/store/store.hpp"

namespace skiff::registry {

// In place; nothing happens when `served` is the stored form.
void to_stored(const api::Resource& served, api::Value& doc);
void to_served(const api::Resource& served, api::Value& doc);

// The item as `served` shows it; the same item when nothing differs. For an item that may have been
// corrupted in storage, which is any but that of a new write, use checked_item().
store::ItemPtr served_item(const api::Resource& served, const store::ItemPtr& item);
// About what served_item() costs, in the unit of Pacer.
std::size_t conversion_work(const api::Resource& served, const store::Item& item);

}  // namespace skiff::registry

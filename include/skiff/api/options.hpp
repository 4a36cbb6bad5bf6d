// Request options, shared by the HTTP API, in-process callers and remote clients. Source: meta/v1
// ListOptions and DeleteOptions, "API Concepts" in the Kubernetes documentation.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "skiff/api/patch.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// Options for get, list and watch. Each verb ignores those that do not apply to it.
struct ListOptions {
  std::string label_selector;
  std::string field_selector;
  std::string resource_version;
  std::string resource_version_match;  // "", "Exact", "NotOlderThan"
  std::int64_t limit = 0;              // 0: no pagination
  std::string continue_token;
  // Watches only.
  bool bookmarks = false;
  std::optional<bool> send_initial_events;
};

// Select the object called `name`, and the pods that are bound to `node`.
inline ListOptions select_by_name(const std::string& name) {
  return {.field_selector = "metadata.name=" + name};
}
inline ListOptions select_by_node(const std::string& node) {
  return {.field_selector = "spec.nodeName=" + node};
}

struct DeleteOptions {
  std::optional<std::int64_t> grace_period_seconds;
  std::string propagation_policy;  // "", Orphan, Background, Foreground
  std::string uid;                 // preconditions; "" for none
  std::string resource_version;
  bool dry_run = false;
};

// A write operation without its target, which client::Write and registry::Write add.
struct WriteRequest {
  enum class Type : std::uint8_t { create, update, patch, remove };
  Type type = Type::create;
  Value object;  // create, update: the object; patch: the patch document
  PatchType patch_type = PatchType::merge;
  DeleteOptions delete_options;
};

// The type of a watch event.
enum class EventType : std::uint8_t { added, modified, deleted, bookmark };

}  // namespace skiff::api

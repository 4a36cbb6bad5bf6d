// Immutable API objects: encoded once, shared by every reader.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api {

struct GroupVersion {
  std::string group;  // "" for core
  std::string version;
  auto operator<=>(const GroupVersion&) const = default;
  std::string to_string() const { return group.empty() ? version : group + "/" + version; }
  static Result<GroupVersion> parse(std::string_view api_version);
};

struct GroupResource {
  std::string group;
  std::string resource;  // plural, lower case
  auto operator<=>(const GroupResource&) const = default;
};

// The key of an object: "default/web", or "node-1" for cluster-scoped ones.
struct NamespacedName {
  std::string ns;
  std::string name;
  auto operator<=>(const NamespacedName&) const = default;
  std::string to_string() const { return ns.empty() ? name : ns + "/" + name; }
};

class Object;
using ObjectPtr = std::shared_ptr<const Object>;

// Holds JSON bytes (kept alive by `owner`) and an index into them, which is built on first use.
// Thread-safe.
class Object {
 public:
  // `json` stays alive and unchanged with `owner`.
  static ObjectPtr wrap(std::shared_ptr<const void> owner, std::string_view json);
  // Encodes `root`.
  static ObjectPtr make(const Value& root);
  ~Object();

  std::string_view json() const noexcept SKIFF_LIFETIMEBOUND { return json_; }
  // The document, without metadata.managedFields and null fields (null_fields.hpp). Empty unless
  // json() is a well-formed object.
  const Value& root() const;
  // Parts of json(); empty if absent.
  std::string_view metadata_json() const SKIFF_LIFETIMEBOUND;
  std::string_view managed_fields() const SKIFF_LIFETIMEBOUND;
  // metadata.managedFields, or null. A fieldsV1 object is a string here, which holds its JSON.
  const Value& managed_entries() const;
  const Value& operator[](std::string_view key) const { return root()[key]; }

  // Metadata accessors. They call root().
  const Value& metadata() const { return root()["metadata"]; }
  const String& api_version() const { return root()["apiVersion"].as_string(); }
  const String& kind() const { return root()["kind"].as_string(); }
  const String& name() const { return metadata()["name"].as_string(); }
  const String& ns() const { return metadata()["namespace"].as_string(); }
  const String& uid() const { return metadata()["uid"].as_string(); }
  const String& resource_version() const { return metadata()["resourceVersion"].as_string(); }
  std::int64_t generation() const { return metadata()["generation"].as_int(); }
  bool deleting() const { return !metadata()["deletionTimestamp"].is_null(); }
  const Value& labels() const { return metadata()["labels"]; }
  const Value& annotations() const { return metadata()["annotations"]; }
  NamespacedName key() const { return {ns(), name()}; }

 private:
  Object(std::shared_ptr<const void> owner, std::string_view json) noexcept
      : owner_(std::move(owner)), json_(json) {}
  const JsonIndex& index() const;

  std::shared_ptr<const void> owner_;
  std::string_view json_;
  mutable std::atomic<const JsonIndex*> index_ = nullptr;
};

// The owner reference with controller=true, or null.
const Value* controller_of(const Value& object);

}  // namespace skiff::api

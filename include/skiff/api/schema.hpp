// The API schema: compact tables of every kind's fields and every resource's routes. Built-in kinds
// are compiled at build time from the .schema files under src/api and have static lifetime. Custom
// resources are compiled from their CRDs at run time (crd.hpp) and kept alive by ResourcePtr.
//
// Everything reachable from here is immutable and may be read from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string_view>

#include "skiff/api/object.hpp"

namespace skiff::api {

struct CompiledCrd;  // crd.hpp
struct Type;

enum class Kind : std::uint8_t {
  string,
  boolean,
  int32,
  int64,
  number,
  bytes,  // base64 in JSON
  quantity,
  int_or_string,
  time,
  micro_time,
  duration,
  object,  // a struct: Type::fields
  list,    // as an element (map[string][]string): a list of strings
  map,     // Field::element_kind
  any,     // any JSON value (JSON, RawExtension); objects in it have Field::type when that is set
};

enum class ListType : std::uint8_t { atomic, set, map };

// One field of a struct, with everything that decoding, defaulting, validation, patches, apply,
// OpenAPI and protobuf need. Strings live for the whole program.
struct Field {
  std::string_view name;             // JSON name
  Kind kind = Kind::string;          // of the field itself
  Kind element_kind = Kind::string;  // element kind of a list or map
  const Type* type = nullptr;        // kind or element_kind object: the struct
  bool required = false;     // must be present (validation), beyond what Go's decoder demands
  bool immutable = false;    // may not change after creation
  bool has_pointer = false;  // Go pointer: null and absent differ from zero
  bool always = false;       // encoded even when empty (Go: no omitempty)
  bool optional = false;     // not required in OpenAPI, although `always` is set
  bool atomic = false;       // map or struct replaced whole by server-side apply
  bool granular = false;     // a struct of an atomic type whose members are owned separately
  bool replace = false;      // patchStrategy is replace
  bool unchecked = false;    // the rules of the field's type do not apply here
  bool removed = false;      // of a feature that Kubernetes has removed: never stored
  std::uint16_t number = 0;  // protobuf field number; 0: not in protobuf
  // Members of embedded Go structs are inlined in JSON but nested in protobuf. These are the field
  // numbers of the enclosing messages, outermost first; 0 for none.
  std::uint8_t embedded_in[2] = {0, 0};
  ListType list_type = ListType::atomic;
  std::span<const std::string_view> list_keys;  // list-map keys (server-side apply)
  std::string_view merge_key;                   // strategic merge patch: patchMergeKey, "" if none
  bool merge = false;                           // patchStrategy contains merge
  bool retain_keys = false;                     // patchStrategy contains retainKeys
  std::span<const std::string_view> enums;      // allowed values; empty: any
  std::string_view format;        // validation format: "dns1123label", "dns1123subdomain",
                                  // "dns1035label", "qualifiedname", "labelvalue", "port", "ip",
                                  // "cidr", "pathsegment", "drivername", "hostname"
  std::string_view default_json;  // default value as JSON; empty: none
  std::string_view gates;         // space-separated feature gates, all needed to store the field
  std::int64_t minimum = INT64_MIN;
  std::int64_t maximum = INT64_MAX;
  std::string_view description;  // may be empty
};

struct Type {
  std::string_view name;          // "io.k8s.api.core.v1.PodSpec": OpenAPI definition name
  std::span<const Field> fields;  // in the order they are encoded
  std::string_view description;
  bool atomic = false;  // server-side apply replaces values of this type whole
  // For a custom resource, the CRD's OpenAPI schema. It takes the place of `fields`, which then
  // holds only kind, apiVersion and metadata.
  const Value* schema = nullptr;
  const Field* field(std::string_view name) const noexcept;
};

enum Verb : std::uint16_t {
  kGet = 1,
  kList = 2,
  kWatch = 4,
  kCreate = 8,
  kUpdate = 16,
  kPatch = 32,
  kDelete = 64,
  kDeleteCollection = 128
};
// In the order in which discovery lists them.
inline constexpr std::pair<Verb, std::string_view> kVerbNames[] = {
    {kCreate, "create"}, {kDelete, "delete"}, {kDeleteCollection, "deletecollection"},
    {kGet, "get"},       {kList, "list"},     {kPatch, "patch"},
    {kUpdate, "update"}, {kWatch, "watch"}};

struct Subresource {
  std::string_view name;   // "status"
  std::string_view group;  // group of the subresource's kind, e.g. autoscaling
  std::string_view version;
  std::string_view kind;       // "Scale"
  const Type* type = nullptr;  // null where no document is exchanged (exec, proxy, ...)
  std::uint16_t verbs = 0;
};

struct Column {  // a Table column; values are computed in apiserver
  std::string_view name;
  std::string_view type;
  std::string_view format;
  std::string_view description;
  int priority = 0;
  std::string_view json_path;  // for custom resources: the path of the value
};

struct Resource {
  std::string_view group;
  std::string_view version;
  std::string_view plural;
  std::string_view singular;
  std::string_view kind;
  bool namespaced = false;
  std::span<const std::string_view> short_names;
  std::span<const std::string_view> categories;
  std::uint16_t verbs = 0;
  std::span<const Subresource> subresources;
  std::span<const Column> columns;
  const Type* type = nullptr;
  bool is_volatile = false;        // Lease, Event: written to disk lazily
  std::string_view storage_group;  // differs from `group` for events.k8s.io
  std::string_view storage_version;
  const CompiledCrd* custom = nullptr;  // CRD data; null for built-in kinds
  const Subresource* subresource(std::string_view name) const noexcept;
  // Compares the group too, because a CRD may define "pods" in its own group.
  bool is(std::string_view api_group, std::string_view resource_plural) const noexcept {
    return plural == resource_plural && group == api_group;
  }
  bool allows(Verb verb) const noexcept { return (verbs & verb) != 0; }
};

std::string api_version_of(const Resource& resource);  // "v1", "apps/v1"

// Keeps a Resource alive. Required to hold one across event loop iterations. Copying costs nothing
// for built-in kinds.
class ResourcePtr {
 public:
  ResourcePtr() = default;
  ResourcePtr(const Resource* built_in) noexcept : resource_(built_in) {}  // NOLINT: implicit
  ResourcePtr(const Resource* custom, std::shared_ptr<const void> owner) noexcept
      : resource_(custom), owner_(std::move(owner)) {}

  const Resource* get() const noexcept { return resource_; }
  const Resource& operator*() const noexcept { return *resource_; }
  const Resource* operator->() const noexcept { return resource_; }
  explicit operator bool() const noexcept { return resource_ != nullptr; }
  // Returns a pointer to `other`, which must have the same owner as this resource.
  ResourcePtr sibling(const Resource* other) const { return {other, owner_}; }

 private:
  const Resource* resource_ = nullptr;
  std::shared_ptr<const void> owner_;
};

// Every built-in resource of the current release (version.hpp), grouped by group-version in
// discovery order. The functions below cover only these; registry::Catalog also covers CRDs.
std::span<const Resource> resources();
const Resource* find_resource(std::string_view group, std::string_view version,
                              std::string_view plural);
const Resource* find_kind(std::string_view group, std::string_view version, std::string_view kind);
// Looks up the storage version of a resource.
const Resource* storage_resource(std::string_view group, std::string_view plural);
// Returns a kind's list type (`PodList` for `Pod`), or null if the kind cannot be listed.
const Type* list_type(const Resource& resource);
// Every struct type, for OpenAPI.
std::span<const Type* const> types();
const Type* find_type(std::string_view definition_name);

}  // namespace skiff::api

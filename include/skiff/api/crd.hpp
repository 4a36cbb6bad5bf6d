// CustomResourceDefinitions (CRDs): kinds added to the API at run time ("Extend the Kubernetes API
// with CustomResourceDefinitions"). A CRD compiles to the same tables as built-in kinds. Its
// fields, defaults and validation rules are looked up in its OpenAPI schema (api::Type::schema).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::api {

struct CompiledCrd {
  // The storage version of the same CRD. Valid as long as this object.
  const Resource* stored = nullptr;
  std::span<const Resource* const> versions;  // of the same CRD, including those not served
  std::string_view list_kind;
  // The CRD's revision. Older objects are pruned and defaulted again on read.
  std::int64_t revision = 0;
  bool one_schema = true;           // all versions share one schema
  std::string deprecation_warning;  // sent for every request; empty if not deprecated

  // Field paths for the scale subresource. Empty if there is no such subresource, or no selector.
  std::vector<std::string> spec_replicas;
  std::vector<std::string> status_replicas;
  std::vector<std::string> label_selector;

  struct Selectable {
    std::string label;  // "spec.color"
    std::vector<std::string> path;
  };
  std::vector<Selectable> selectable;

  std::string spec_version;  // changes whenever the CRD's spec changes

  // spec.conversion, when a webhook converts between versions; else null.
  const Value* conversion = nullptr;
  // The CRD is being deleted, so no new objects may be created.
  bool terminating = false;
};

// Whether a CRD with these names would share the storage of a built-in resource. It is not served,
// and its deletion leaves those objects alone.
bool shadows_built_in(std::string_view group, std::string_view plural);

// Returns the served versions of a valid CRD, in the CRD's order. A terminating CRD without any
// serves its storage version, so that its objects can be deleted. The result does not refer to
// `crd`, and its schemas omit descriptions, which make up most of a published CRD. It has the names
// that the status has accepted, and the printer columns before the first invalid path.
std::vector<ResourcePtr> compile_crd(const Value& crd);

// Returns the whole schema of `custom` from the JSON of its CRD, for publishing.
Value schema_with_descriptions(const Resource& custom, std::string_view crd);

// Returns a copy of a CRD that lacks spec.versions[*].schema, and so is not valid in an update.
Value crd_without_schemas(const Value& crd);

// Returns the OpenAPI definition name of a custom resource: reversed group, version and kind.
std::string definition_name(std::string_view group, std::string_view version,
                            std::string_view kind);

// Prunes a stored custom object, whose schema may have changed since. Unlike decode(), it
// cannot fail: the malformed metadata fields of embedded resources are removed.
void prune_stored(const Resource& resource, Value& doc);

// Checks that a CRD schema is structural (KEP-2335) and at most 64 levels deep. Errors are reported
// under `path`, in upstream's wording, except those that the `old` schema has too.
void validate_custom_schema(const std::string& path, const Value& schema, FieldErrors& errors,
                            const Value* old = nullptr);

// The state of a CRD's annotation api-approved.kubernetes.io, which the groups of the Kubernetes
// project need (KEP-2337).
enum class ApiApproval : std::uint8_t { not_needed, missing, invalid, unapproved, approved };
inline constexpr std::string_view kApiApprovalAnnotation = "api-approved.kubernetes.io";
ApiApproval api_approval(const Value& crd);

}  // namespace skiff::api

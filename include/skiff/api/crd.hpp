// CustomResourceDefinitions (CRDs): kinds added to the API at run time ("Extend the Kubernetes API
// with CustomResourceDefinitions"). A CRD compiles to the same tables as built-in kinds. Its
// fields, defaults and validation rules are looked up in its OpenAPI schema (api::Type::schema).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/api/json_path.hpp"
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

// Returns the served versions of a valid CRD, in the CRD's order. A terminating CRD without any
// serves its storage version, so that its objects can be deleted. The result does not refer to
// `crd`, and its schemas omit descriptions, which make up most of a published CRD.
std::vector<ResourcePtr> compile_crd(const Value& crd);

// Returns the whole schema of `custom` from the JSON of its CRD, for publishing.
Value schema_with_descriptions(const Resource& custom, std::string_view crd);

// Returns a copy of a CRD that lacks spec.versions[*].schema, and so is not valid in an update.
Value crd_without_schemas(const Value& crd);

// Returns the OpenAPI definition name of a custom resource: reversed group, version and kind.
std::string definition_name(std::string_view group, std::string_view version,
                            std::string_view kind);

// Checks that a CRD schema is structural (KEP-2335) and at most 64 levels deep. Errors are reported
// under `path`, in upstream's wording.
void validate_custom_schema(const std::string& path, const Value& schema, FieldErrors& errors);

}  // namespace skiff::api

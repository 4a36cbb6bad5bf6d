// Kinds that CustomResourceDefinitions add to the API while the server runs ("Extend the Kubernetes
// API with CustomResourceDefinitions"). A definition compiles to the same tables as built-in kinds;
// what its schema says of fields, defaults and rules is looked up in that schema
// (api::Type::schema).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::api {

struct CustomKind {
  // The version that objects are stored in: of the same definition, and alive as long as this.
  const Resource* stored = nullptr;
  std::string_view list_kind;
  // Of the definition. Objects that are older are pruned and defaulted again when they are read.
  std::int64_t revision = 0;
  bool one_schema = true;           // for all versions
  std::string deprecation_warning;  // for every request; empty: the version is not deprecated

  // Where a Scale finds its numbers; empty paths: there is no such subresource, or no selector.
  std::vector<std::string> spec_replicas;
  std::vector<std::string> status_replicas;
  std::vector<std::string> label_selector;

  struct Selectable {
    std::string label;  // "spec.color"
    std::vector<std::string> path;
  };
  std::vector<Selectable> selectable;

  // The definition as it is stored: schemas are kept without their descriptions, which are most of
  // a published definition. Null when it is gone again.
  ObjectPtr definition;

  std::string spec_version;  // another one whenever the definition's spec is

  // spec.conversion, when a webhook converts between versions; else null.
  const Value* conversion = nullptr;
  // The definition is being deleted: nothing new is made of it.
  bool terminating = false;
};

// The served versions of a definition, the first as it orders them. The definition is valid.
// `document` is what `definition` says.
std::vector<ResourcePtr> compile_custom_kind(const Value& document, const ObjectPtr& definition);

// The schema of a custom kind with all its descriptions, read anew: for those who print it.
Value described_schema(const Resource& custom);

// The group's names backwards, the version and the kind: what OpenAPI calls a custom type.
std::string definition_name(std::string_view group, std::string_view version,
                            std::string_view kind);

// Whether a definition's schema is one that can be served (structural, KEP-1693): complaints under
// `path`, in upstream's words. Schemas are at most 64 levels deep.
void validate_custom_schema(const std::string& path, const Value& schema, FieldErrors& errors);

}  // namespace skiff::api

// Matches a write against a webhook's or policy's resource rules, object selector and namespace
// selector (admissionregistration.k8s.io/v1 MatchResources).
#pragma once

#include <string>
#include <vector>

#include "skiff/api/selector.hpp"
#include "skiff/registry/admission.hpp"
#include "store_mirror.hpp"

namespace skiff::apiserver {

// Keys of webhooks, policies and their bindings in the store.
constexpr std::string_view kAdmissionRules = "/admissionregistration.k8s.io/";

struct WriteRule {
  std::vector<std::string> operations;
  std::vector<std::string> groups;
  std::vector<std::string> versions;
  std::vector<std::string> resources;  // "pods", "pods/status", "*/scale", "*/*"
  std::vector<std::string> names;      // of objects; empty: all
  std::string scope = "*";             // "*", "Cluster", "Namespaced"

  static std::vector<WriteRule> parse(const api::Value& rules);
  bool matches(registry::Operation operation, const api::Resource& resource,
               std::string_view subresource, const std::string* name) const;
};

struct WriteMatcher {
  std::vector<WriteRule> rules;
  std::vector<WriteRule> excluded;
  bool equivalent = true;  // matchPolicy: also in other versions of a kind
  api::LabelSelector namespaces;
  api::LabelSelector objects;

  // Takes matchPolicy, namespaceSelector and objectSelector from `from`.
  void select_by(const api::Value& from);

  // Whether it may want to see such a write, as far as can be told without the object.
  bool concerns(registry::Operation operation, const registry::Target& target,
                registry::Catalog& catalog) const;
  // The version of the resource in which it wants to see the write; null: it does not.
  api::ResourcePtr asked_as(registry::Registry& registry,
                            const registry::AdmissionRequest& request) const;

 private:
  // The version that one of the rules names. `name` null: whatever the object is called.
  api::ResourcePtr first_match(const std::vector<WriteRule>& list, registry::Operation operation,
                               const registry::Target& target, const std::string* name,
                               registry::Catalog& catalog) const;
  // Whether the labels of the object and of its namespace match.
  bool selects(registry::Registry& registry, const registry::AdmissionRequest& request) const;
};

// What could lock an administrator out of mending it is never asked about.
bool is_beyond_admission(const api::Resource& resource);

}  // namespace skiff::apiserver

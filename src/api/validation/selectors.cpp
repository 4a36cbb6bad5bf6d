// Validates label and node selectors, affinity, tolerations and topology spread constraints.
#include <set>

#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_pod_affinity_term(FieldErrors& errors, const Path& path, const Value& term) {
  for (const Value& ns : term["namespaces"].items())
    check_text(errors, child(path, "namespace"), ns, dns1123_label_errors);
  const Path key_path = child(path, "topologyKey");
  const Value& topology = term["topologyKey"];
  if (topology.as_string().empty()) return errors.required(key_path, "can not be empty");
  add_error(errors, key_path, topology, label_key_errors(topology.as_string()));
}

void validate_weight(FieldErrors& errors, const Path& path, const Value& weighted) {
  std::int64_t weight = weighted["weight"].as_int();
  if (weight < 1 || weight > 100)
    errors.invalid(child(path, "weight"), weighted["weight"], "must be in the range 1-100");
}

void validate_pod_affinity(FieldErrors& errors, const Path& path, const Value& affinity) {
  const Path must = child(path, "requiredDuringSchedulingIgnoredDuringExecution");
  std::size_t index = 0;
  for (const Value& t : affinity["requiredDuringSchedulingIgnoredDuringExecution"].items())
    validate_pod_affinity_term(errors, at(must, index++), t);
  const Path may = child(path, "preferredDuringSchedulingIgnoredDuringExecution");
  index = 0;
  for (const Value& w : affinity["preferredDuringSchedulingIgnoredDuringExecution"].items()) {
    Path here = at(may, index++);
    validate_weight(errors, here, w);
    validate_pod_affinity_term(errors, child(here, "podAffinityTerm"), w["podAffinityTerm"]);
  }
}

void validate_node_requirement(FieldErrors& errors, const Path& path, const Value& r,
                               bool of_fields) {
  const std::string& op = r["operator"].as_string();
  const Path values = child(path, "values");
  if (op == "In" || op == "NotIn") {
    if (r["values"].empty())
      errors.required(values, "must be specified when `operator` is 'In' or 'NotIn'");
    else if (of_fields && r["values"].size() != 1)
      errors.required(values,
                      "must be only one value when `operator` is 'In' or 'NotIn' for node "
                      "field selector");
  } else if (!of_fields && (op == "Exists" || op == "DoesNotExist")) {
    if (!r["values"].empty())
      errors.forbidden(values,
                       "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
  } else if (!of_fields && (op == "Gt" || op == "Lt")) {
    if (r["values"].size() != 1)
      errors.required(values, "must be specified single value when `operator` is 'Lt' or 'Gt'");
  } else {
    errors.invalid(child(path, "operator"), r["operator"], "not a valid selector operator");
  }
  const Value& name = r["key"];
  if (!of_fields) {
    add_error(errors, child(path, "key"), name, label_key_errors(name.as_string()));
  } else if (name.as_string() != "metadata.name") {
    errors.invalid(child(path, "key"), name, "not a valid field selector key");
  } else {
    for (std::size_t i = 0; i < r["values"].size(); ++i)
      check_text(errors, at(values, i), r["values"][i], dns1123_subdomain_errors);
  }
}

void validate_node_term(FieldErrors& errors, const Path& path, const Value& term) {
  std::size_t index = 0;
  for (const Value& r : term["matchExpressions"].items())
    validate_node_requirement(errors, at(child(path, "matchExpressions"), index++), r, false);
  index = 0;
  for (const Value& r : term["matchFields"].items())
    validate_node_requirement(errors, at(child(path, "matchFields"), index++), r, true);
}

void validate_toleration(FieldErrors& errors, const Path& path, const Value& t) {
  const std::string& op = t["operator"].as_string();
  if (!t["key"].as_string().empty())
    add_error(errors, child(path, "key"), t["key"], label_key_errors(t["key"].as_string()));
  else if (op != "Exists")
    errors.invalid(child(path, "operator"), t["operator"],
                   "operator must be Exists when `key` is empty, which means \"match all values "
                   "and all keys\"");
  if (!t["tolerationSeconds"].is_null() && t["effect"].as_string() != "NoExecute")
    errors.invalid(child(path, "effect"), t["effect"],
                   "effect must be 'NoExecute' when `tolerationSeconds` is set");
  if (op.empty() || op == "Equal") {
    for (const std::string& c : label_value_errors(t["value"].as_string()))
      errors.invalid(child(path, "operator"), t["value"], c);
  } else if (op == "Exists" && !t["value"].as_string().empty()) {
    errors.invalid(child(path, "operator"), t, "value must be empty when `operator` is 'Exists'");
  }
}

}  // namespace

void validate_label_selector(FieldErrors& errors, const Path& path, const Value& selector) {
  validate_labels(errors, child(path, "matchLabels"), selector["matchLabels"]);
  std::size_t index = 0;
  for (const Value& r : selector["matchExpressions"].items()) {
    Path here = at(child(path, "matchExpressions"), index++);
    const std::string& op = r["operator"].as_string();
    if (op == "In" || op == "NotIn") {
      if (r["values"].empty())
        errors.required(child(here, "values"),
                        "must be specified when `operator` is 'In' or 'NotIn'");
    } else if (op == "Exists" || op == "DoesNotExist") {
      if (!r["values"].empty())
        errors.forbidden(child(here, "values"),
                         "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
    } else {
      errors.invalid(child(here, "operator"), r["operator"], "not a valid selector operator");
    }
    add_error(errors, child(here, "key"), r["key"], label_key_errors(r["key"].as_string()));
    std::size_t n = 0;
    for (const Value& v : r["values"].items())
      add_error(errors, at(child(here, "values"), n++), v, label_value_errors(v.as_string()));
  }
}

void validate_node_selector(FieldErrors& errors, const Path& path, const Value& selector) {
  const Path terms = child(path, "nodeSelectorTerms");
  if (selector["nodeSelectorTerms"].empty())
    return errors.required(terms, "must have at least one node selector term");
  std::size_t index = 0;
  for (const corev1::NodeSelectorTerm term : corev1::NodeSelector(selector).node_selector_terms()) {
    const Path here = at(terms, index++);
    validate_node_term(errors, here, term.json());
    // Preferred terms may have values that no label can have; required ones may not.
    for (std::size_t i = 0; i < term.match_expressions().size(); ++i) {
      const Value& values = term.match_expressions()[i].values().json();
      for (std::size_t j = 0; j < values.size(); ++j)
        check_text(errors, at(child(at(child(here, "matchExpressions"), i), "values"), j),
                   values[j], label_value_errors);
    }
  }
}

void validate_affinity(FieldErrors& errors, const Path& path, const Value& affinity) {
  const Value& node = affinity["nodeAffinity"];
  const Path node_path = child(path, "nodeAffinity");
  constexpr const char* kMust = "requiredDuringSchedulingIgnoredDuringExecution";
  constexpr const char* kMay = "preferredDuringSchedulingIgnoredDuringExecution";
  if (node[kMust].is_object()) validate_node_selector(errors, child(node_path, kMust), node[kMust]);
  std::size_t index = 0;
  for (const Value& term : node[kMay].items()) {
    Path here = at(child(node_path, kMay), index++);
    if (term["weight"].as_int() <= 0 || term["weight"].as_int() > 100)
      validate_weight(errors, here, term);
    validate_node_term(errors, child(here, "preference"), term["preference"]);
  }
  validate_pod_affinity(errors, child(path, "podAffinity"), affinity["podAffinity"]);
  validate_pod_affinity(errors, child(path, "podAntiAffinity"), affinity["podAntiAffinity"]);
}

void validate_tolerations(FieldErrors& errors, const Path& path, const Value& tolerations) {
  std::size_t index = 0;
  for (const Value& t : tolerations.items()) validate_toleration(errors, at(path, index++), t);
}

void validate_topology_spread(FieldErrors& errors, const Path& path, const Value& constraints) {
  std::set<std::string> seen;
  std::size_t index = 0;
  for (const Value& c : constraints.items()) {
    Path here = at(path, index++);
    if (c["maxSkew"].as_int() <= 0)
      errors.invalid(child(here, "maxSkew"), c["maxSkew"], std::string(kPositive));
    const Value& topology = c["topologyKey"];
    if (topology.as_string().empty())
      errors.required(child(here, "topologyKey"), "can not be empty");
    const std::string& unsatisfiable = c["whenUnsatisfiable"].as_string();
    std::string pair = "{" + topology.as_string() + ", " + unsatisfiable + "}";
    if (!seen.insert(pair).second)
      errors.duplicate(child(here, "{topologyKey, whenUnsatisfiable}"), pair);
    const Value& domains = c["minDomains"];
    if (domains.is_null()) continue;
    if (domains.as_int() <= 0)
      errors.invalid(child(here, "minDomains"), domains, std::string(kPositive));
    if (unsatisfiable != "DoNotSchedule")
      errors.invalid(
          child(here, "minDomains"), domains,
          "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not " + unsatisfiable);
  }
}

}  // namespace skiff::api

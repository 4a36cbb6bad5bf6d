// Validates DeviceClasses and ResourceClaims (resource.k8s.io).
#include "validation/devices.hpp"

#include <algorithm>

#include "skiff/api/device_selector.hpp"

namespace skiff::api::devices {
namespace {

constexpr std::size_t kMaxRequests = 32;  // also limits constraints, configs, selectors and devices
constexpr std::size_t kMaxSubrequests = 8;
constexpr std::size_t kMaxTolerations = 16;
constexpr std::size_t kMaxReservedFor = 256;
constexpr std::size_t kMaxDriverLength = 63;
constexpr std::size_t kMaxExpressionLength = 10 * 1024;
constexpr std::size_t kMaxJsonObjectBytes = 10 * 1024;
constexpr const char* kRequestRef =
    "must be the name of a request in the claim or the name of a request and a subrequest "
    "separated by '/'";

void check_selectors(FieldErrors& errors, const Path& path, const Value& selectors) {
  if (!check_max_items(errors, path, selectors, kMaxRequests)) return;
  std::size_t index = 0;
  for (const Value& selector : selectors.items()) {
    const Path here = child(at(path, index++), "cel");
    if (!selector["cel"].is_object()) {
      errors.required(here);
      continue;
    }
    const Value& expression = selector["cel"]["expression"];
    if (expression.as_string().empty()) continue;  // reported by schema validation
    if (expression.as_string().size() > kMaxExpressionLength) {
      errors.too_long(child(here, "expression"), kMaxExpressionLength);
      continue;
    }
    const auto checked = DeviceSelector::check(expression.as_string());
    if (checked) continue;
    if (checked.error().code == Code::forbidden) {
      errors.forbidden(child(here, "expression"), checked.error().message);
    } else {
      errors.invalid(child(here, "expression"), expression, checked.error().message);
    }
  }
}

void check_toleration(FieldErrors& errors, const Path& path, const Value& toleration) {
  const Value& key = toleration["key"];
  if (!key.as_string().empty()) {
    add_error(errors, child(path, "key"), key, label_key_errors(key.as_string()));
  }
  const Value& value = toleration["value"];
  if (toleration["operator"].as_string() == "Exists") {
    if (!value.as_string().empty()) {
      errors.invalid(child(path, "value"), value, "must be empty for operator `Exists`");
    }
  } else {
    add_error(errors, child(path, "value"), value, label_value_errors(value.as_string()));
  }
}

// Validates the fields shared by `exactly` and the `firstAvailable` entries.
void check_request_spec(FieldErrors& errors, const Path& path, const Value& request) {
  const Value& device_class = request["deviceClassName"];
  if (!device_class.as_string().empty()) {
    check_text(errors, child(path, "deviceClassName"), device_class, dns1123_subdomain_errors);
  }
  check_selectors(errors, child(path, "selectors"), request["selectors"]);
  const Value& count = request["count"];
  const std::string& mode = request["allocationMode"].as_string();
  if (mode == "All" && count.as_int() != 0) {
    errors.invalid(child(path, "count"), count,
                   "must not be specified when allocationMode is 'All'");
  }
  if (mode == "ExactCount" && count.as_int() <= 0) {
    errors.invalid(child(path, "count"), Value(count.as_int()), std::string(kPositive));
  }
  const Path tolerations = child(path, "tolerations");
  if (!check_max_items(errors, tolerations, request["tolerations"], kMaxTolerations)) return;
  std::size_t index = 0;
  for (const Value& t : request["tolerations"].items()) {
    check_toleration(errors, at(tolerations, index++), t);
  }
}

void check_request(FieldErrors& errors, const Path& path, const Value& request) {
  if (!name_of(request).empty()) {
    check_text(errors, child(path, "name"), request["name"], dns1123_label_errors);
  }
  const bool exact = request["exactly"].is_object();
  const Value& alternatives = request["firstAvailable"];
  constexpr const char* kOne = "exactly one of `exactly` or `firstAvailable` is required";
  if (!exact && alternatives.empty()) return errors.required(path, kOne);
  if (exact && !alternatives.empty()) {
    return errors.invalid(path, Value(), std::string(kOne) + ", but multiple fields are set");
  }
  if (exact) return check_request_spec(errors, child(path, "exactly"), request["exactly"]);
  validate_unique(errors, child(path, "firstAvailable"), alternatives, kMaxSubrequests, name_of,
                  [&](const Path& here, const Value& alternative) {
                    if (!name_of(alternative).empty()) {
                      check_text(errors, child(here, "name"), alternative["name"],
                                 dns1123_label_errors);
                    }
                    check_request_spec(errors, here, alternative);
                  });
}

// "gpu" and, of alternatives, "gpu/large".
std::set<std::string> request_names(const Value& devices) {
  std::set<std::string> out;
  for (const Value& request : devices["requests"].items()) {
    out.insert(name_of(request));
    for (const Value& alternative : request["firstAvailable"].items()) {
      out.insert(name_of(request) + "/" + name_of(alternative));
    }
  }
  return out;
}

void check_request_refs(FieldErrors& errors, const Path& path, const Value& refs,
                        const std::set<std::string>& known) {
  validate_unique(errors, path, refs, kMaxRequests, itself,
                  [&](const Path& here, const Value& ref) {
                    if (!known.contains(ref.as_string())) errors.invalid(here, ref, kRequestRef);
                  });
}

void check_constraint(FieldErrors& errors, const Path& path, const Value& constraint,
                      const std::set<std::string>& known) {
  check_request_refs(errors, child(path, "requests"), constraint["requests"], known);
  const bool same = constraint["matchAttribute"].is_string();
  if (!same && !constraint["distinctAttribute"].is_string()) {
    return errors.required(
        path, "exactly one of \"matchAttribute\" or \"distinctAttribute\" is required");
  }
  const char* field = same ? "matchAttribute" : "distinctAttribute";
  const Value& name = constraint[field];
  check_qualified_name(errors, child(path, field), name.as_string());
  if (name.as_string().find('/') == std::string::npos) {
    errors.invalid(child(path, field), name,
                   "a fully qualified name must be a domain and a name separated by a slash");
  }
}

void check_json_object(FieldErrors& errors, const Path& path, const Value& document) {
  if (document.is_null()) return errors.required(path);
  if (to_json(document).size() > kMaxJsonObjectBytes)
    return errors.too_long(path, kMaxJsonObjectBytes);
  if (!document.is_object()) {
    errors.invalid(path, Value("<value omitted>"), "must be a valid JSON object");
  }
}

void check_opaque(FieldErrors& errors, const Path& path, const Value& setting) {
  const Path here = child(path, "opaque");
  if (!setting["opaque"].is_object()) return errors.required(here);
  check_driver(errors, child(here, "driver"), setting["opaque"]["driver"]);
  check_json_object(errors, child(here, "parameters"), setting["opaque"]["parameters"]);
}

void check_claim_spec(FieldErrors& errors, const Path& path, const Value& spec) {
  const Value& devices = spec["devices"];
  const Path here = child(path, "devices");
  const std::set<std::string> known = request_names(devices);
  validate_unique(errors, child(here, "requests"), devices["requests"], kMaxRequests, name_of,
                  [&](const Path& p, const Value& request) { check_request(errors, p, request); });
  const Path constraints = child(here, "constraints");
  std::size_t index = 0;
  if (check_max_items(errors, constraints, devices["constraints"], kMaxRequests)) {
    for (const Value& c : devices["constraints"].items()) {
      check_constraint(errors, at(constraints, index++), c, known);
    }
  }
  const Path settings = child(here, "config");
  if (!check_max_items(errors, settings, devices["config"], kMaxRequests)) return;
  index = 0;
  for (const Value& setting : devices["config"].items()) {
    const Path p = at(settings, index++);
    check_request_refs(errors, child(p, "requests"), setting["requests"], known);
    check_opaque(errors, p, setting);
  }
}

void check_resource_claim(const Subject& s) {
  // The spec is immutable, so validating it on update could only report unfixable errors.
  if (!s.old) check_claim_spec(s.errors, "spec", s.doc["spec"]);
}

void check_resource_claim_template(const Subject& s) {
  if (s.old) return;
  validate_claim_template_metadata(s.errors, "spec.metadata", s.doc["spec"]["metadata"]);
  check_claim_spec(s.errors, "spec.spec", s.doc["spec"]["spec"]);
}

std::string device_key(const Value& device) {
  return device["driver"].as_string() + "/" + device["pool"].as_string() + "/" +
         device["device"].as_string() + "/" + device["shareID"].as_string();
}

void check_allocation(const Subject& s) {
  const Path path = "status.allocation";
  const Value& allocation = s.doc["status"]["allocation"];
  const std::set<std::string> known = request_names(s.doc["spec"]["devices"]);
  const Value& devices = allocation["devices"];
  const Path results = child(path, "devices.results");
  if (!check_max_items(s.errors, results, devices["results"], kMaxRequests)) return;
  std::size_t index = 0;
  for (const Value& result : devices["results"].items()) {
    const Path here = at(results, index++);
    if (!known.contains(result["request"].as_string())) {
      s.errors.invalid(child(here, "request"), result["request"], kRequestRef);
    }
    check_driver(s.errors, child(here, "driver"), result["driver"]);
    check_pool_name(s.errors, child(here, "pool"), result["pool"]);
    check_required_text(s.errors, child(here, "device"), result["device"], dns1123_label_errors);
    check_binding_conditions(s.errors, here, result);
  }
  const Path settings = child(path, "devices.config");
  if (check_max_items(s.errors, settings, devices["config"], 2 * kMaxRequests)) {
    index = 0;
    for (const Value& setting : devices["config"].items()) {
      const Path here = at(settings, index++);
      check_request_refs(s.errors, child(here, "requests"), setting["requests"], known);
      check_opaque(s.errors, here, setting);
    }
  }
  if (allocation["nodeSelector"].is_object()) {
    validate_node_selector(s.errors, child(path, "nodeSelector"), allocation["nodeSelector"]);
  }
}

void check_reserved_for(const Subject& s) {
  const Path path = "status.reservedFor";
  const Value& users = s.doc["status"]["reservedFor"];
  validate_unique(
      s.errors, path, users, kMaxReservedFor,
      [](const Value& user) { return user["uid"].as_string(); }, [](const Path&, const Value&) {});
  if (users.empty()) return;
  if (!s.doc["status"]["allocation"].is_object()) {
    return s.errors.forbidden(path, "may not be specified when `allocated` is not set");
  }
  if (s.doc["metadata"]["deletionTimestamp"].is_null()) return;
  const auto before = s.before()["status"]["reservedFor"].items();
  const bool more = std::ranges::any_of(users.items(), [&](const Value& user) {
    return std::ranges::find(before, user) == before.end();
  });
  if (more) {
    s.errors.forbidden(path,
                       "new entries may not be added while `deallocationRequested` or "
                       "`deletionTimestamp` are set");
  }
}

void check_claim_status(const Subject& s) {
  check_reserved_for(s);
  const Value& status = s.doc["status"];
  std::set<std::string> allocated;
  for (const Value& result : status["allocation"]["devices"]["results"].items()) {
    allocated.insert(device_key(result));
  }
  validate_unique(s.errors, "status.devices", status["devices"], SIZE_MAX, device_key,
                  [&](const Path& here, const Value& device) {
                    if (!allocated.contains(device_key(device))) {
                      s.errors.invalid(here, Value(device_key(device)),
                                       "must be an allocated device in the claim");
                    }
                    if (!device["data"].is_null()) {
                      check_json_object(s.errors, child(here, "data"), device["data"]);
                    }
                  });
  const Value& before = s.before()["status"]["allocation"];
  if (before.is_object() && status["allocation"].is_object()) {
    check_immutable(s.errors, "status.allocation", status["allocation"], before);
  } else if (status["allocation"].is_object()) {
    check_allocation(s);
  }
}

void check_device_class(const Subject& s) {
  const Value& spec = s.doc["spec"];
  // Unchanged selectors are not validated again.
  if (!s.old || s.before()["spec"]["selectors"] != spec["selectors"]) {
    check_selectors(s.errors, "spec.selectors", spec["selectors"]);
  }
  std::size_t index = 0;
  if (check_max_items(s.errors, "spec.config", spec["config"], kMaxRequests)) {
    for (const Value& setting : spec["config"].items()) {
      check_opaque(s.errors, at("spec.config", index++), setting);
    }
  }
  const Value& name = spec["extendedResourceName"];
  if (!name.is_string()) return;
  const std::string_view text = name.as_string();
  const bool extended = text.find('/') != std::string_view::npos &&
                        text.find("kubernetes.io/") == std::string_view::npos &&
                        !text.starts_with("requests.") &&
                        label_key_errors("requests." + std::string(text)).empty();
  if (!extended) {
    s.errors.invalid("spec.extendedResourceName", name, "must be a valid extended resource name");
  }
}

constexpr KindRule kDevicesRules[] = {
    {"io.k8s.api.resource.v1.DeviceClass", check_device_class},
    {"io.k8s.api.resource.v1.ResourceClaim", check_resource_claim},
    {"io.k8s.api.resource.v1.ResourceClaim", check_claim_status, true},
    {"io.k8s.api.resource.v1.ResourceClaimTemplate", check_resource_claim_template},
};

// A container may be given a claim as a whole, or single requests of it, each once.
void check_container_claims(FieldErrors& errors, const Path& path, const Value& claims,
                            const std::set<std::string>& known) {
  std::set<std::string> seen;
  std::size_t index = 0;
  for (const Value& claim : claims.items()) {
    const Path here = at(path, index++);
    const std::string name = name_of(claim);
    if (name.empty()) continue;  // reported by schema validation
    const std::string& request = claim["request"].as_string();
    if (!request.empty()) {
      check_text(errors, child(here, "request"), claim["request"], dns1123_label_errors);
    }
    const std::string whole = request.empty() ? name : name + "/" + request;
    const auto part = seen.lower_bound(name + "/");
    const bool in_parts = request.empty() && part != seen.end() && part->starts_with(name + "/");
    if (seen.contains(name)) {
      errors.duplicate(here, name);
    } else if (in_parts || !seen.insert(whole).second) {
      errors.duplicate(here, whole);
    }
    if (!known.contains(name)) errors.not_found(here, name);
  }
}

}  // namespace

void validate_pod_claims(FieldErrors& errors, const Path& path, const Value& spec) {
  std::set<std::string> names;
  std::size_t index = 0;
  for (const Value& claim : spec["resourceClaims"].items()) {
    const Path here = at(child(path, "resourceClaims"), index++);
    const std::string name = name_of(claim);
    if (!name.empty()) {
      check_text(errors, child(here, "name"), claim["name"], dns1123_label_errors);
      if (!names.insert(name).second) errors.duplicate(child(here, "name"), name);
    }
    const bool created = claim["resourceClaimName"].is_string();
    const bool from_template = claim["resourceClaimTemplateName"].is_string();
    if (created && from_template) {
      errors.invalid(here, claim,
                     "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be "
                     "specified");
    }
    if (!created && !from_template) {
      errors.invalid(here, claim,
                     "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`");
    }
    for (const char* field : {"resourceClaimName", "resourceClaimTemplateName"}) {
      if (claim[field].is_string()) {
        check_text(errors, child(here, field), claim[field], dns1123_subdomain_errors);
      }
    }
  }
  for (const char* list : {"initContainers", "containers"}) {
    index = 0;
    for (const Value& container : spec[list].items()) {
      const Path here = at(child(path, list), index++);
      check_container_claims(errors, child(here, "resources.claims"),
                             container["resources"]["claims"], names);
    }
  }
}

void check_driver(FieldErrors& errors, const Path& path, const Value& name) {
  std::string lower = name.as_string();
  if (lower.empty()) return errors.required(path);
  if (lower.size() > kMaxDriverLength) errors.too_long(path, kMaxDriverLength);
  std::ranges::transform(lower, lower.begin(), [](char c) {
    return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  });
  add_error(errors, path, name, dns1123_subdomain_errors(lower));
}

void check_pool_name(FieldErrors& errors, const Path& path, const Value& name) {
  constexpr std::size_t kMaxLength = 253;
  std::string_view rest = name.as_string();
  if (rest.empty()) return errors.required(path);
  if (rest.size() > kMaxLength) errors.too_long(path, kMaxLength);
  for (;;) {
    const auto slash = rest.find('/');
    const std::string_view part = rest.substr(0, slash);
    add_error(errors, path, Value(part), dns1123_subdomain_errors(part));
    if (slash == std::string_view::npos) return;
    rest.remove_prefix(slash + 1);
  }
}

void check_qualified_name(FieldErrors& errors, const Path& path, std::string_view name) {
  constexpr std::size_t kMaxLength = 32;
  const auto slash = name.find('/');
  if (slash != std::string_view::npos) {
    const Value domain(name.substr(0, slash));
    if (slash == 0) {
      errors.invalid(path, Value(""), "the domain must not be empty");
    } else {
      check_driver(errors, path, domain);
    }
    name.remove_prefix(slash + 1);
    if (name.empty()) return errors.invalid(path, Value(""), "the name must not be empty");
  }
  if (name.size() > kMaxLength) errors.too_long(path, kMaxLength);
  const auto letter = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
  };
  const bool good = !name.empty() && letter(name.front()) && std::ranges::all_of(name, [&](char c) {
    return letter(c) || (c >= '0' && c <= '9');
  });
  if (good) return;
  errors.invalid(path, Value(name),
                 "a valid C identifier must start with alphabetic character or '_', followed by a "
                 "string of alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or "
                 "'MyName', regex used for validation is '[A-Za-z_][A-Za-z0-9_]*')");
}

void check_binding_conditions(FieldErrors& errors, const Path& path, const Value& device) {
  const Value& wanted = device["bindingConditions"];
  const Value& failures = device["bindingFailureConditions"];
  const Path at_wanted = child(path, "bindingConditions");
  const Path at_failures = child(path, "bindingFailureConditions");
  const auto check_type = [&](const Path& here, const Value& type) {
    add_error(errors, here, type, label_key_errors(type.as_string()));
  };
  validate_unique(errors, at_wanted, wanted, kMaxConditions, itself, check_type);
  validate_unique(errors, at_failures, failures, kMaxConditions, itself,
                  [&](const Path& here, const Value& type) {
                    check_type(here, type);
                    const auto all = wanted.items();
                    if (std::ranges::find(all, type) != all.end()) {
                      errors.invalid(
                          here, type,
                          "bindingFailureConditions must not overlap with bindingConditions");
                    }
                  });
  if (wanted.empty() && !failures.empty()) {
    errors.invalid(at_wanted, wanted,
                   "bindingConditions are required to use bindingFailureConditions");
  }
  if (failures.empty() && !wanted.empty()) {
    errors.invalid(at_failures, failures,
                   "bindingFailureConditions are required to use bindingConditions");
  }
}

std::span<const KindRule> claim_rules() { return kDevicesRules; }

}  // namespace skiff::api::devices

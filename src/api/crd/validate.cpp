// Validates custom resources against their CRD's OpenAPI schema, with kube-openapi's messages.
#include <cmath>

#include "crd/custom.hpp"
#include "field_path.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::custom {
namespace {

// A validation error. It is separate from FieldErrors because errors in an anyOf or oneOf branch
// may be discarded.
struct SchemaViolation {
  enum class Type : std::uint8_t { required, enumeration, too_long, too_many, type, other };
  Type type = Type::other;
  std::string path;
  Value value;
  std::string detail;
  std::vector<std::string> allowed;
  std::size_t size = 0;
  std::size_t limit = 0;
};

struct ValidationResult {
  std::vector<SchemaViolation> violations;
  int checks = 0;  // checks performed; selects the closest alternative to report

  std::size_t bytes = 0;  // of the texts in `violations`

  bool valid() const { return violations.empty(); }
  bool full() const { return violations.size() >= FieldErrors::kMaxEntries || bytes > 1U << 20U; }
  void add(SchemaViolation violation) {
    charge_visit(violation.path.size() + violation.detail.size() + 4 * violation.allowed.size());
    if (full()) return;
    bytes += violation.path.size() + violation.detail.size();
    for (const std::string& text : violation.allowed) bytes += sizeof(std::string) + text.size();
    violations.push_back(std::move(violation));
  }
  void merge(ValidationResult other) {
    checks += other.checks;
    for (SchemaViolation& violation : other.violations) add(std::move(violation));
  }
};

// Errors of allOf, anyOf, oneOf and not have no field path; upstream prints this instead.
constexpr std::string_view kNoPath = "<nil>";

bool is_whole(const Value& v) {
  return v.is_int() || (v.is_number() && std::nearbyint(v.as_double()) == v.as_double());
}

class Validator {
 public:
  ValidationResult check(const Value& schema, const Value& value, const Value* old,
                         const std::string& path) {
    charge_visit(path.size() / 8 + value.as_string().size());
    ValidationResult out;
    if (is_unchanged(schema, value, old)) return out;
    if (!check_type(schema, value, path, out) || value.is_null()) {
      if (value.is_null()) enumeration(schema, value, path, out);
      return out;
    }
    alternatives(schema, value, path, out);
    if (value.is_string()) string(schema, value, path, out);
    if (value.is_number()) number(schema, value, path, out);
    if (value.is_array()) array(schema, value, old, path, out);
    enumeration(schema, value, path, out);
    if (value.is_object()) object(schema, value, old, path, out);
    return out;
  }

  // The path of a string that was not matched against its pattern. Unlike other errors, this one
  // also counts inside `not` and `anyOf`.
  std::optional<std::string> too_long_for_pattern;

 private:
  static void add_error(ValidationResult& out, const std::string& path, const Value& value,
                        const std::string& reason) {
    out.add({SchemaViolation::Type::other, path, value, path + " in body " + reason});
  }

  static bool check_type(const Value& schema, const Value& value, const std::string& path,
                         ValidationResult& out) {
    ++out.checks;
    const String& expected = schema["type"].as_string();
    const bool int_or_string = is_int_or_string(schema);
    if (expected.empty() && !int_or_string) return true;
    const std::string_view actual = json_type(value);
    bool fits = false;
    if (value.is_null()) {
      fits = schema["nullable"].as_bool();
    } else if (int_or_string) {
      fits = value.is_string() || is_whole(value);
    } else if (expected == "integer") {
      fits = is_whole(value);
    } else if (expected == "number") {
      fits = value.is_number();
    } else {
      fits = expected == actual;
    }
    if (fits) return true;
    const std::string name(int_or_string ? "integer,string" : expected.view());
    out.add({SchemaViolation::Type::type, path, actual,
             path + " in body must be of type " + name + ": \"" + std::string(actual) + "\""});
    return false;
  }

  // Nothing is ratcheted in here: an unchanged member would count as valid in every alternative.
  void alternatives(const Value& schema, const Value& value, const std::string& path,
                    ValidationResult& out) {
    const auto report = [&](const std::string& reason) {
      out.add(
          {SchemaViolation::Type::other, std::string(kNoPath), "", '"' + path + "\" " + reason});
    };
    if (const auto any = schema["anyOf"].items(); !any.empty()) {
      ValidationResult best;
      if (count_valid(any, value, path, true, best) == 0) {
        report("must validate at least one schema (anyOf)");
        out.merge(std::move(best));
      }
    }
    if (const auto one = schema["oneOf"].items(); !one.empty()) {
      ValidationResult best;
      const std::size_t valid_count = count_valid(one, value, path, false, best);
      if (valid_count != 1) {
        report("must validate one and only one schema (oneOf). " +
               (valid_count == 0 ? "Found none valid"
                                 : fmt::format("Found {} valid alternatives", valid_count)));
        if (valid_count == 0) out.merge(std::move(best));
      }
    }
    if (const auto all = schema["allOf"].items(); !all.empty()) {
      std::size_t valid_count = 0;
      for (const Value& s : all) {
        ValidationResult result = check_alternative(s, value, path);
        if (result.valid()) ++valid_count;
        out.merge(std::move(result));
      }
      if (valid_count != all.size()) {
        report(std::string("must validate all the schemas (allOf)") +
               (valid_count == 0 ? ". None validated" : ""));
      }
    }
    if (const Value* other = schema.find("not"); other && other->is_object()) {
      if (check_alternative(*other, value, path).valid())
        report("must not validate the schema (not)");
    }
    ++out.checks;
  }

  ValidationResult check_alternative(const Value& schema, const Value& value,
                                     const std::string& path) {
    if (!is_on_worker()) charge_visit(value.footprint() / 2);  // it is compared and copied again
    return check(schema, value, nullptr, path);
  }

  // Counts the matching schemas. `best` receives the errors of the closest match.
  std::size_t count_valid(std::span<const Value> schemas, const Value& value,
                          const std::string& path, bool stop_at_first, ValidationResult& best) {
    std::size_t valid_count = 0;
    for (const Value& s : schemas) {
      ValidationResult result = check_alternative(s, value, path);
      if (result.valid()) {
        ++valid_count;
        if (stop_at_first) break;
      } else if (best.valid() || result.checks > best.checks) {
        best = std::move(result);
      }
    }
    return valid_count;
  }

  void string(const Value& schema, const Value& value, const std::string& path,
              ValidationResult& out) {
    ++out.checks;
    const String& text = value.as_string();
    if (const Value& maximum = schema["maxLength"]; maximum.is_int()) {
      const auto limit = clamp_size(maximum.as_int());
      if (character_count(text) > limit) {
        out.add({SchemaViolation::Type::too_long, path, value, "", {}, 0, limit});
      }
    }
    if (const Value& minimum = schema["minLength"]; minimum.is_int()) {
      if (static_cast<std::int64_t>(character_count(text)) < minimum.as_int()) {
        add_error(out, path, value,
                  fmt::format("should be at least {} chars long", minimum.as_int()));
      }
    }
    if (const String& pattern = schema["pattern"].as_string(); !pattern.empty()) {
      constexpr std::size_t kMaxSteps = 1'000'000'000;  // a match cannot be interrupted
      constexpr std::size_t kWorkPerRegexCost = 10;
      LoopAllowance::charge(is_small_regex(pattern) ? pattern.size() : SIZE_MAX);
      std::size_t compile_cost = 0;
      const auto regex = Regex::cached(pattern, RegexUse::schema, &compile_cost);
      charge_visit(compile_cost * kWorkPerRegexCost + regex->match_steps(text));
      if (regex->match_steps(text) > kMaxSteps) {
        too_long_for_pattern = path;
      } else if (!regex->partial_match(text)) {
        add_error(out, path, value, "should match '" + pattern + "'");
      }
    }
    const String& format = schema["format"].as_string();
    if (!format.empty()) charge_visit(format.size() + 8 * text.size());
    if (!format.empty() && !is_int_or_string(schema) && !has_openapi_format(format, text)) {
      out.add({SchemaViolation::Type::type, path, value,
               path + " in body must be of type " + format + ": " + to_json(value)});
    }
  }

  static void number(const Value& schema, const Value& value, const std::string& path,
                     ValidationResult& out) {
    ++out.checks;
    const double n = value.as_double();
    const String& format = schema["format"].as_string();
    if (format == "int32" && schema["type"].as_string() == "integer" &&
        (n < INT32_MIN || n > INT32_MAX)) {
      out.add({SchemaViolation::Type::other, std::string(kNoPath), "",
               "Checked value must be of type integer with format int32 in " + path});
    }
    if (const Value& limit = schema["maximum"]; limit.is_number()) {
      const bool exclusive = schema["exclusiveMaximum"].as_bool();
      if (exclusive ? n >= limit.as_double() : n > limit.as_double()) {
        add_error(out, path, value,
                  (exclusive ? "should be less than " : "should be less than or equal to ") +
                      to_json(limit));
      }
    }
    if (const Value& limit = schema["minimum"]; limit.is_number()) {
      const bool exclusive = schema["exclusiveMinimum"].as_bool();
      if (exclusive ? n <= limit.as_double() : n < limit.as_double()) {
        add_error(out, path, value,
                  (exclusive ? "should be greater than " : "should be greater than or equal to ") +
                      to_json(limit));
      }
    }
    if (const Value& factor = schema["multipleOf"]; factor.is_number() && factor.as_double() > 0) {
      const double times = n / factor.as_double();
      if (std::abs(times - std::nearbyint(times)) > 1e-9) {
        add_error(out, path, value, "should be a multiple of " + to_json(factor));
      }
    }
  }

  static void enumeration(const Value& schema, const Value& value, const std::string& path,
                          ValidationResult& out) {
    const auto allowed = schema["enum"].items();
    ++out.checks;
    if (allowed.empty()) return;
    if (!is_on_worker()) charge_visit(schema["enum"].footprint() / 8);
    if (std::find(allowed.begin(), allowed.end(), value) != allowed.end()) return;
    std::vector<std::string> texts;
    for (const Value& a : allowed)
      texts.push_back(a.is_string() ? std::string(a.as_string().view()) : to_json(a));
    out.add({SchemaViolation::Type::enumeration, path, value, "", std::move(texts), 0, 0});
  }

  static void size(const Value& schema, std::string_view what, std::size_t size,
                   const std::string& path, ValidationResult& out) {
    const Value& minimum = schema["min" + std::string(what)];
    const Value& limit = schema["max" + std::string(what)];
    const auto n = static_cast<std::int64_t>(size);
    if (limit.is_int() && n > limit.as_int()) {
      out.add({SchemaViolation::Type::too_many, path, n, "", {}, size, clamp_size(limit.as_int())});
    }
    if (minimum.is_int() && n < minimum.as_int()) {
      add_error(out, path, n,
                fmt::format("should have at least {}{}", minimum.as_int(),
                            what == "Items" ? " items" : " properties"));
    }
  }

  void array(const Value& schema, const Value& value, const Value* old, const std::string& path,
             ValidationResult& out) {
    if (const Value* items = schema.find("items"); items && items->is_object()) {
      std::size_t index = 0;
      const OldItemIndex old_items(schema, old);
      for (const Value& item : value.items()) {
        if (out.full()) break;
        const std::string here = at(path, index++);
        out.merge(check(*items, item, old_items.find(item), here));
      }
    }
    size(schema, "Items", value.size(), path, out);
    ++out.checks;
  }

  void object(const Value& schema, const Value& value, const Value* old, const std::string& path,
              ValidationResult& out) {
    size(schema, "Properties", value.size(), path, out);
    for (const Member& m : value.members()) {
      if (out.full()) break;
      const Value* member_schema = schema["properties"].find(m.name);
      if (!member_schema) {
        const Value& additional = schema["additionalProperties"];
        if (additional.is_bool() && !additional.as_bool()) {
          out.add({SchemaViolation::Type::other, path, std::string_view(m.name),
                   child(path, m.name) + " in body is a forbidden property"});
        }
        if (!additional.is_object()) continue;
        member_schema = &additional;
      }
      const Value* before = old ? old->find(m.name) : nullptr;
      out.merge(check(*member_schema, m.value, before, child(path, m.name)));
    }
    for (const char* name : {"apiVersion", "kind"}) {
      if (!is_embedded(schema) || !value[name].as_string().empty()) continue;
      out.add({SchemaViolation::Type::required, child(path, name)});
    }
    for (const Value& name : schema["required"].items()) {
      if (out.full()) break;
      charge_visit(name.as_string().size());
      if (value.has(name.as_string())) continue;
      out.add({SchemaViolation::Type::required, child(path, name.as_string())});
    }
    ++out.checks;
  }
};

void report(SchemaViolation p, FieldErrors& errors) {
  switch (p.type) {
    case SchemaViolation::Type::required:
      return errors.required(std::move(p.path));
    case SchemaViolation::Type::enumeration:
      return errors.not_supported(std::move(p.path), p.value, std::move(p.allowed));
    case SchemaViolation::Type::too_long:
      return errors.too_long(std::move(p.path), p.limit);
    case SchemaViolation::Type::too_many:
      return errors.too_many(std::move(p.path), p.size, p.limit);
    case SchemaViolation::Type::type:
      return errors.type_invalid(std::move(p.path), p.value, std::move(p.detail));
    case SchemaViolation::Type::other:
      return errors.invalid(std::move(p.path), p.value, std::move(p.detail));
  }
}

// Reports the second occurrence of each repeated key.
void report_duplicates(const std::string& path, const std::vector<Value>& keys,
                       FieldErrors& errors) {
  std::map<std::string, int> seen;
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (++seen[to_json(keys[i])] == 2) {
      errors.duplicate(at(path, i), keys[i]);
    }
  }
}

void check_list_types(const Value& schema, const Value& value, const std::string& path,
                      FieldErrors& errors) {
  charge_visit(path.size() / 8);
  if (value.is_object()) {
    for (const Member& m : value.members()) {
      if (m.value.empty()) continue;
      const Value* member_schema = schema["properties"].find(m.name);
      if (member_schema) {
        check_list_types(*member_schema, m.value, child(path, m.name), errors);
      } else if (const Value& additional = schema["additionalProperties"]; additional.is_object()) {
        check_list_types(additional, m.value, path + "[" + std::string(m.name) + "]", errors);
      }
    }
    return;
  }
  if (!value.is_array()) return;
  const String& type = schema["x-kubernetes-list-type"].as_string();
  if (type == "set") {
    report_duplicates(path, {value.items().begin(), value.items().end()}, errors);
  } else if (type == "map") {
    std::vector<Value> keys;
    for (const Value& item : value.items()) {
      Value key = Value::object();
      for (const Value& name : schema["x-kubernetes-list-map-keys"].items()) {
        charge_visit(name.as_string().size() + item[name.as_string()].footprint());
        if (item.has(name.as_string())) key.set(name.as_string(), item[name.as_string()]);
      }
      keys.push_back(std::move(key));
    }
    report_duplicates(path, keys, errors);
  }
  const Value& items = schema["items"];
  std::size_t index = 0;
  for (const Value& item : value.items()) {
    check_list_types(items, item, at(path, index++), errors);
  }
}

}  // namespace

OldItemIndex::OldItemIndex(const Value& schema, const Value* old) {
  if (!old || schema["x-kubernetes-list-type"].as_string() != "map") return;
  keys_ = schema["x-kubernetes-list-map-keys"].items();
  for (const Value& item : old->items()) old_items_.try_emplace(key_of(item), &item);
}

std::string OldItemIndex::key_of(const Value& item) const {
  charge_visit(0);
  std::string out;
  for (const Value& key : keys_) {
    append_json(out, item[key.as_string()]);
    charge_visit((out += ',').size());
  }
  return out;
}

const Value* OldItemIndex::find(const Value& item) const {
  const auto it = old_items_.find(key_of(item));
  return it == old_items_.end() ? nullptr : it->second;
}

bool is_unchanged(const Value& schema, const Value& value, const Value* old) {
  if (!old || old->size() != value.size()) return false;
  if (*old == value) return true;
  const OldItemIndex old_items(schema, old);
  return value.is_array() && !value.empty() &&
         std::ranges::all_of(value.items(), [&](const Value& item) {
           const Value* before = old_items.find(item);
           return before && *before == item;
         });
}

void validate(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors) {
  Validator validator;
  ValidationResult result = validator.check(schema, doc, old, "");
  if (validator.too_long_for_pattern) {
    errors.forbidden(*validator.too_long_for_pattern,
                     "is too long to be matched against its pattern");
  }
  for (SchemaViolation& p : result.violations) report(std::move(p), errors);
}

void validate_list_types(const Value& schema, const Value& doc, const Value* old,
                         FieldErrors& errors) {
  FieldErrors now, before;
  check_list_types(schema, doc, "", now);
  if (old && !now.empty()) check_list_types(schema, *old, "", before);
  if (!before.empty()) return;
  for (const Cause& cause : now.causes()) errors.add(cause.reason, cause.field, cause.message);
}

}  // namespace skiff::api::custom

// Validates custom resources against their CRD's OpenAPI schema, with kube-openapi's messages.
#include <cmath>
#include <functional>

#include "crd/custom.hpp"
#include "field_path.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/api/version.hpp"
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

// Since this release, numbers and their limits must fit the schema's type and format.
constexpr Releases kChecksNumberFormats = Releases::since(36);

// As upstream: of at most 53 bits, and with a tolerance for rounding errors.
bool is_nearly_whole(double n) {
  constexpr double kTolerance = 1e-9;
  const double whole = std::round(n);
  return std::abs(n) < 0x1p53 && (n == whole || std::abs(n - whole) < kTolerance * std::abs(whole));
}

bool is_whole(const Value& v) {
  return v.is_int() || (v.is_number() && is_nearly_whole(v.as_double()));
}

std::int64_t truncated(double n) {
  return n >= 0x1p63 ? INT64_MAX : n <= -0x1p63 ? INT64_MIN : static_cast<std::int64_t>(n);
}

bool is_in_range(const Value& number, std::string_view type, std::string_view format) {
  const double n = number.as_double();
  if (type != "integer") return format != "float" || std::abs(n) < 0x1.ffffffp127;  // rounds down
  if (!number.is_int() && (n != std::trunc(n) || std::abs(n) >= 0x1p63)) return false;
  return format != "int32" || (n >= INT32_MIN && n <= INT32_MAX);
}

// As upstream, null matches nothing, and an integer matches every number with that integral part.
bool is_enum_value(const Value& value, const Value& allowed) {
  if (value.is_number() && !value.is_int() && allowed.is_int())
    return truncated(value.as_double()) == allowed.as_int();
  return !value.is_null() && value == allowed;
}

class Validator {
 public:
  enum class Subject : std::uint8_t { object, default_value };

  // Embedded resources are checked only if there is a list for their errors.
  explicit Validator(FieldErrors* embedded_errors, Subject subject = Subject::object)
      : embedded_errors_(embedded_errors), subject_(subject) {}

  ValidationResult check(const Value& schema, const Value& value, const Value* old,
                         const std::string& path) {
    charge_visit(path.size() / 8 + value.as_string().size());
    ValidationResult out;
    // As upstream, a whole object never counts as unchanged.
    const Value* comparable = embedded_errors_ && path.empty() ? nullptr : old;
    if (comparable && *comparable == value) return out;
    check_type(schema, value, path, out);
    if (!value.is_null()) alternatives(schema, value, path, out);
    if (value.is_string()) string(schema, value, path, out);
    if (value.is_number()) number(schema, value, path, out);
    if (value.is_array()) array(schema, value, old, path, out);
    enumeration(schema, value, path, out);
    if (value.is_object()) object(schema, value, old, path, out);
    if (!out.valid() && is_unchanged(schema, value, comparable)) return {};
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

  static void add_type_error(ValidationResult& out, const std::string& path,
                             std::string_view expected, const Value& actual) {
    out.add({SchemaViolation::Type::type, path, actual,
             fmt::format("{} in body must be of type {}: {}", path, expected, to_json(actual))});
  }

  // As upstream, a default's type is checked less strictly: int-or-string is no type, and any
  // format lets a string or list stand for every type but a number.
  bool has_type(const Value& schema, const Value& value) const {
    const String& expected = schema["type"].as_string();
    const bool is_default = subject_ == Subject::default_value;
    if (is_default && (value.is_string() || value.is_array()) && expected != "integer" &&
        expected != "number" && !schema["format"].as_string().empty())
      return true;
    const bool int_or_string = !is_default && is_int_or_string(schema);
    if (expected.empty() && !int_or_string) {
      // A format implies a string. Upstream also lets a list pass.
      return value.is_string() || value.is_null() || value.is_array() ||
             checked_format(schema).empty();
    }
    if (value.is_null()) return schema["nullable"].as_bool();
    if (int_or_string) return value.is_string() || is_whole(value);
    if (expected == "integer") return is_whole(value);
    return expected == "number" ? value.is_number() : expected == json_type(value);
  }

  void check_type(const Value& schema, const Value& value, const std::string& path,
                  ValidationResult& out) const {
    ++out.checks;
    if (has_type(schema, value)) return;
    const std::string_view format = checked_format(schema);
    if (!format.empty() && (value.is_number() || value.is_bool() || value.is_object()))
      return add_type_error(out, path, format,
                            value.is_int()      ? "int64"
                            : value.is_number() ? "float64"
                                                : "");
    add_type_error(out, path,
                   is_int_or_string(schema) ? "integer,string" : schema["type"].as_string().view(),
                   json_type(value));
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
    const Value &maximum = schema["maxLength"], &minimum = schema["minLength"];
    const auto length = [&] { return static_cast<std::int64_t>(character_count(text)); };
    // As upstream, only the first of these three is reported.
    if (maximum.is_int() && length() > maximum.as_int()) {
      out.add({SchemaViolation::Type::too_long, path, {}, "", {}, 0, clamp_size(maximum.as_int())});
    } else if (minimum.is_int() && length() < minimum.as_int()) {
      add_error(out, path, value,
                fmt::format("should be at least {} chars long", minimum.as_int()));
    } else if (const String& pattern = schema["pattern"].as_string(); !pattern.empty()) {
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
    const std::string_view format = checked_format(schema);
    if (format.empty()) return;
    charge_visit(8 * text.size());
    if (!has_openapi_format(format, text)) add_type_error(out, path, format, value);
  }

  // `what` is the number's role in the message.
  static void check_range(const Value& schema, const Value& number, std::string_view what,
                          const std::string& path, ValidationResult& out) {
    if (!kChecksNumberFormats.in_effect() || is_int_or_string(schema)) return;
    const std::string_view type = schema["type"].as_string(), format = checked_format(schema);
    if (is_in_range(number, type, format)) return;
    out.add(
        {SchemaViolation::Type::other, std::string(kNoPath), "",
         fmt::format("{} value must be of type {} {} in {}", what, type,
                     format.empty() ? "(default format)" : fmt::format("with format {}", format),
                     path)});
  }

  // As upstream, an integer is checked against the integral part of a limit or factor.
  static Value operand_for(const Value& value, double operand) {
    return value.is_int() ? Value(truncated(operand)) : Value(operand);
  }

  static std::partial_ordering compare(const Value& a, const Value& b) {
    return a.is_int() ? a.as_int() <=> b.as_int() : a.as_double() <=> b.as_double();
  }

  static void multiple_of(const Value& factor, const Value& value, const std::string& path,
                          ValidationResult& out) {
    const double n = value.as_double(), f = factor.as_double();
    if (f <= 0) {
      out.add({SchemaViolation::Type::other, path, factor,
               fmt::format("factor MultipleOf declared for {} must be positive: {}", path,
                           to_json(factor))});
    } else if (value.is_int() ? value.as_int() % factor.as_int() != 0
                              : !is_nearly_whole(f < 1 ? 1 / f * n : n / f)) {
      add_error(out, path, value, "should be a multiple of " + to_json(factor));
    }
  }

  static void number(const Value& schema, const Value& value, const std::string& path,
                     ValidationResult& out) {
    ++out.checks;
    check_range(schema, value, "Checked", path, out);
    if (const Value& given = schema["multipleOf"]; given.is_number()) {
      check_range(schema, given.as_double(), "MultipleOf", path, out);
      multiple_of(operand_for(value, given.as_double()), value, path, out);
    }
    if (const Value& given = schema["minimum"]; given.is_number()) {
      check_range(schema, given.as_double(), "Minimum boundary", path, out);
      const Value limit = operand_for(value, given.as_double());
      const bool exclusive = schema["exclusiveMinimum"].as_bool();
      if (exclusive ? compare(value, limit) <= 0 : compare(value, limit) < 0) {
        add_error(out, path, value,
                  (exclusive ? "should be greater than " : "should be greater than or equal to ") +
                      to_json(limit));
      }
    }
    if (const Value& given = schema["maximum"]; given.is_number()) {
      check_range(schema, given.as_double(), "Maximum boundary", path, out);
      const Value limit = operand_for(value, given.as_double());
      const bool exclusive = schema["exclusiveMaximum"].as_bool();
      if (exclusive ? compare(value, limit) >= 0 : compare(value, limit) > 0) {
        add_error(out, path, value,
                  (exclusive ? "should be less than " : "should be less than or equal to ") +
                      to_json(limit));
      }
    }
  }

  static void enumeration(const Value& schema, const Value& value, const std::string& path,
                          ValidationResult& out) {
    const auto allowed = schema["enum"].items();
    ++out.checks;
    if (allowed.empty()) return;
    if (!is_on_worker()) charge_visit(schema["enum"].footprint() / 8);
    if (std::ranges::any_of(allowed, std::bind_front(is_enum_value, std::cref(value)))) return;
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
      const bool is_type_meta = path.empty() && (m.name == "kind" || m.name == "apiVersion");
      const Value* before = old && !is_type_meta ? old->find(m.name) : nullptr;
      out.merge(check(*member_schema, m.value, before, child(path, m.name)));
    }
    if (embedded_errors_ && is_embedded(schema)) {
      FieldErrors found;
      validate_embedded(value, old, found);
      add_errors_below(path, found, *embedded_errors_);
    }
    for (const Value& name : schema["required"].items()) {
      if (out.full()) break;
      charge_visit(name.as_string().size());
      if (value.has(name.as_string())) continue;
      out.add({SchemaViolation::Type::required, child(path, name.as_string())});
    }
    ++out.checks;
  }

  FieldErrors* embedded_errors_;
  Subject subject_;
};

void report(SchemaViolation p, FieldErrors& errors) {
  constexpr Releases kSaysLongerThan = Releases::until(31);
  if (p.path.empty()) p.path = kNoPath;
  switch (p.type) {
    case SchemaViolation::Type::required:
      return errors.required(std::move(p.path));
    case SchemaViolation::Type::enumeration:
      return errors.not_supported(std::move(p.path), p.value, std::move(p.allowed));
    case SchemaViolation::Type::too_long:
      if (!kSaysLongerThan.in_effect()) return errors.too_long(std::move(p.path), p.limit);
      return errors.add("FieldValueTooLong", std::move(p.path),
                        fmt::format("Too long: may not be longer than {}", p.limit));
    case SchemaViolation::Type::too_many:
      return errors.too_many(std::move(p.path), p.size, p.limit);
    case SchemaViolation::Type::type:
      return errors.type_invalid(std::move(p.path), p.value, std::move(p.detail));
    case SchemaViolation::Type::other:
      return errors.invalid(std::move(p.path), p.value, std::move(p.detail));
  }
}

void run(Validator validator, const Value& schema, const Value& value, const Value* old,
         FieldErrors& errors) {
  ValidationResult result = validator.check(schema, value, old, "");
  if (validator.too_long_for_pattern) {
    errors.forbidden(*validator.too_long_for_pattern,
                     "is too long to be matched against its pattern");
  }
  for (SchemaViolation& p : result.violations) report(std::move(p), errors);
}

// Reports the second occurrence of each repeated key. As upstream, 1 differs from 1.0 if it is the
// whole key: an item of a set, or the member `only_field`.
void report_duplicates(const std::string& path, const std::vector<Value>& keys,
                       std::string_view only_field, FieldErrors& errors) {
  std::map<std::string, int> seen;
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const Value& whole = only_field.empty() ? keys[i] : keys[i][only_field];
    const char* mark = whole.type() == Value::Type::number ? "." : "";
    if (++seen[to_json(with_sorted_keys(keys[i])) + mark] == 2) {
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
    report_duplicates(path, {value.items().begin(), value.items().end()}, "", errors);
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
    const auto names = schema["x-kubernetes-list-map-keys"].items();
    report_duplicates(path, keys, names.size() == 1 ? names[0].as_string().view() : "", errors);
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
  charge_visit(0);
  if (value.is_object() && old->is_object()) {
    return std::ranges::all_of(value.members(), [&](const Member& m) {
      const Value *inner = schema_of_member(schema, m.name), *before = old->find(m.name);
      return inner ? is_unchanged(*inner, m.value, before) : before && *before == m.value;
    });
  }
  if (*old == value) return true;
  const OldItemIndex old_items(schema, old);
  return value.is_array() && !value.empty() &&
         std::ranges::all_of(value.items(), [&](const Value& item) {
           return is_unchanged(schema["items"], item, old_items.find(item));
         });
}

std::string_view checked_format(const Value& schema) {
  const std::string_view format = schema["format"].as_string();
  if (format.empty()) return {};
  charge_visit(format.size());
  const std::string_view type = schema["type"].as_string();
  bool checked = false;
  if (type.empty() || type == "string" || is_int_or_string(schema)) {
    checked = is_known_openapi_format(format);
  } else if (kChecksNumberFormats.in_effect()) {
    checked = (type == "integer" && (format == "int32" || format == "int64")) ||
              (type == "number" && (format == "float" || format == "double"));
  }
  return checked ? format : std::string_view();
}

void collect_unrecognized_formats(const Value& schema, std::set<std::string_view>& out) {
  constexpr Releases kWarnsAboutStringFormats = Releases::since(34);
  const bool is_string = schema["type"].as_string() == "string";
  const bool warns = (is_string ? kWarnsAboutStringFormats : kChecksNumberFormats).in_effect();
  const String& format = schema["format"].as_string();
  if (warns && !format.empty() && checked_format(schema).empty()) out.insert(format);
  for (const Member& m : schema.members()) {
    if (m.name == "items" || m.name == "additionalProperties" || m.name == "not") {
      collect_unrecognized_formats(m.value, out);
    } else if (m.name == "properties" || m.name == "allOf" || m.name == "anyOf" ||
               m.name == "oneOf") {
      for (const Member& property : m.value.members())
        collect_unrecognized_formats(property.value, out);
      for (const Value& branch : m.value.items()) collect_unrecognized_formats(branch, out);
    }
  }
}

void add_errors_below(const std::string& path, const FieldErrors& relative, FieldErrors& errors) {
  for (const Cause& c : relative.causes()) {
    charge_visit(path.size() + c.message.size());
    errors.add(c.reason, c.field == kNoPath ? path : child(path, c.field), c.message);
  }
}

void validate(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors) {
  run(Validator(&errors), schema, doc, old, errors);
}

void validate_default(const Value& schema, const Value& value, FieldErrors& errors) {
  run(Validator(&errors, Validator::Subject::default_value), schema, value, nullptr, errors);
}

void validate_status(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors) {
  const Value* status = doc.find("status");
  if (!status) return;
  FieldErrors found;
  run(Validator(nullptr), schema["properties"]["status"], *status,
      old ? old->find("status") : nullptr, found);
  add_errors_below("status", found, errors);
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

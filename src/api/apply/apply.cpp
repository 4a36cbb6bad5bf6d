// Server-side apply, and managedFields tracking for other writes.
#include "skiff/api/apply.hpp"

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <set>

#include "apply/managers.hpp"
#include "apply/typed.hpp"
#include "skiff/api/editors/meta.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kLastApplied = "kubectl.kubernetes.io/last-applied-configuration";
constexpr std::size_t kMaxAppliedAnnotationsBytes = 256U << 10U;  // the same limit as in validation

// Identity and system metadata fields have no manager.
const FieldSet& untracked_fields() {
  static constexpr std::array<std::string_view, 11> kNames{"apiVersion",
                                                           "kind",
                                                           "metadata.name",
                                                           "metadata.namespace",
                                                           "metadata.selfLink",
                                                           "metadata.uid",
                                                           "metadata.clusterName",
                                                           "metadata.generation",
                                                           "metadata.managedFields",
                                                           "metadata.resourceVersion",
                                                           "metadata.creationTimestamp"};
  static const FieldSet set = [] {
    FieldSet out = FieldSet::of(kNames);
    FieldSet metadata;
    metadata.append(field_step("metadata"), true, {});
    out.add(std::move(metadata));
    return out;
  }();
  return set;
}

const Type* type_in(const FieldWrite& write, std::string_view api_version) {
  if (api_version == write.api_version) return write.type;
  return write.versions ? write.versions->type(api_version) : nullptr;
}

bool converts_by_crd(const FieldWrite& write) {
  return write.versions && write.versions->converts_by_crd();
}

std::string list_problems(const std::vector<std::string>& problems) {
  if (problems.size() == 1) return problems.front();
  std::string message = "errors:";
  for (const std::string& problem : problems) message += "\n  " + problem;
  return message;
}

// Converts the documents of one write. From the first failure on it returns them unchanged, and
// whatever was computed from them must be discarded.
class VersionConverter {
 public:
  explicit VersionConverter(const FieldWrite& write) : write_(write) {}

  // `step` precedes the message of a failure.
  Value convert(const Value& doc, std::string_view api_version, std::string_view step) {
    if (failure_) return doc;
    Result<Value> out = write_.versions->convert(doc, api_version);
    if (out && converts_by_crd(write_)) {
      const auto problems =
          validate_typed(*out, *type_in(write_, api_version), RepeatedItems::allow);
      if (!problems.empty()) out = Error{Code::internal, list_problems(problems)};
    }
    if (out) return std::move(*out);
    failure_ = out.error().reason == kConvertFirst
                   ? out.error()
                   : Error{Code::internal, std::string(step) + out.error().message};
    return doc;
  }

  // The live object must be valid in the version of every manager, even of one that is unaffected.
  void check_managers(const Value& live, const Managers& managers) {
    if (!converts_by_crd(write_)) return;
    std::set<std::string_view> seen;
    for (const Manager& m : managers) {
      if (m.api_version != write_.api_version && seen.insert(m.api_version).second)
        convert(live, m.api_version, "");
    }
  }

  const std::optional<Error>& failure() const { return failure_; }

 private:
  const FieldWrite& write_;
  std::optional<Error> failure_;
};

// The fields that a write changes, in each API version that managers use.
class Changes {
 public:
  Changes(const FieldWrite& write, VersionConverter& converter, const Value& live,
          const Value& updated)
      : write_(write),
        converter_(converter),
        live_(live),
        updated_(updated),
        ignored_(FieldSet::of(write.ignored)) {}

  // Null when the kind is not served in that version any more.
  Difference* difference_in(std::string_view api_version) {
    if (const auto known = seen_.find(api_version); known != seen_.end()) return &known->second;
    const Type* type = type_in(write_, api_version);
    if (!type) return nullptr;
    Difference& out = seen_[std::string(api_version)];
    if (api_version == write_.api_version) {
      out = compare(live_, updated_, Shape::of(*type));
    } else {
      const Value live = converter_.convert(live_, api_version, "failed to convert old object: ");
      const Value updated =
          converter_.convert(updated_, api_version, "failed to convert new object: ");
      if (!converter_.failure()) out = compare(live, updated, Shape::of(*type));
      // Upstream ignores the status of a custom object only in the request's version.
      if (converts_by_crd(write_) && write_.subresource.empty()) return &out;
    }
    out.changed.subtract_trees(ignored_);
    out.removed.subtract_trees(ignored_);
    return &out;
  }

 private:
  const FieldWrite& write_;
  VersionConverter& converter_;
  const Value& live_;
  const Value& updated_;
  FieldSet ignored_;
  std::map<std::string, Difference, std::less<>> seen_;
};

Manager manager_of(const FieldWrite& write, bool is_apply) {
  Manager out;
  out.name = write.manager.empty() ? "unknown" : std::string(write.manager);
  out.is_apply = is_apply;
  out.api_version = write.api_version;
  out.subresource = write.subresource;
  return out;
}

bool has_other_version(const Managers& managers, std::string_view api_version) {
  return std::ranges::any_of(managers,
                             [&](const Manager& m) { return m.api_version != api_version; });
}

// An update makes the writer the sole owner of the fields it changed.
void take_ownership(const FieldWrite& write, Changes& changes, Managers& managers) {
  Manager manager = manager_of(write, false);
  keep_if(managers, [&](Manager& m) {
    const Difference* difference = changes.difference_in(m.api_version);
    if (!difference) return false;
    // A manager may own fields that the object lacks, and keeps them when their parent is added.
    reconcile_with_schema(m.fields, Shape::of(*type_in(write, m.api_version)));
    m.fields.subtract(difference->changed);
    m.fields.subtract(difference->removed);
    return !m.fields.empty() || !m.unparsed_fields.empty();
  });
  manager.fields = std::move(changes.difference_in(manager.api_version)->changed);
  manager.fields.subtract(untracked_fields());
  if (manager.fields.empty()) return;
  manager.time = write.now;
  if (Manager* same = find_manager(managers, manager)) {
    same->fields.add(std::move(manager.fields));
    same->time = std::move(manager.time);
  } else {
    managers.push_back(std::move(manager));
  }
  cap_updaters(managers);
}

// False if the text of `m` lacks the names at which all paths of `set` begin.
bool may_own_any(const Manager& m, const FieldSet& set) {
  constexpr std::size_t kMaxSearches = 4;
  const std::string_view text = m.unparsed_fields;
  return set.nodes().size() > kMaxSearches ||
         std::ranges::any_of(set.nodes(), [&](const FieldSet::Node& n) {
           return !n.step.interned() ||  // it may be escaped
                  ::memmem(text.data(), text.size(), n.step.data(), n.step.size()) != nullptr;
         });
}

// Reads the stored entries for an update. Those that it cannot affect are not parsed.
Result<Managers> managers_for_update(const FieldWrite& write, std::string_view managed_fields,
                                     const Difference& difference) {
  const Manager writer = manager_of(write, false);
  return read_managers(managed_fields, [&](const Manager& m) {
    return m.api_version != write.api_version || m.same_as(writer) ||
           may_own_any(m, difference.changed) || may_own_any(m, difference.removed);
  });
}

// Upstream treats `[]` and `[{}]` as a request to reset managedFields.
bool is_reset(const Value& given) {
  return given.is_array() && (given.empty() || (given.size() == 1 && given.items()[0].empty()));
}

// Parses client-supplied managedFields. Returns nullopt if they are absent or invalid.
std::optional<Managers> managers_given(const FieldWrite& write, const Value& given) {
  if (!write.subresource.empty() || given.is_null()) return std::nullopt;
  if (is_reset(given)) return Managers();
  Result<Managers> managers = read_managers(given, false);
  if (!managers || managers->empty()) return std::nullopt;
  return std::move(*managers);
}

}  // namespace

std::optional<std::string> track_fields(const FieldWrite& write, const Value* live,
                                        std::string_view managed_fields, const Value& given,
                                        const Value& doc, std::optional<Error>* failure) {
  std::optional<Managers> managers = managers_given(write, given);
  // An object whose managedFields was cleared is not tracked until the next apply.
  if (!managers && live && managed_fields.empty()) return std::nullopt;
  const bool keep_client_list = managers && write.keep_given;
  if (managers && managers->empty() && (live || keep_client_list)) return std::string();
  if (keep_client_list) return write_managers(std::move(*managers));
  const Value empty_object = Value::object();
  VersionConverter converter(write);
  Changes changes(write, converter, live ? *live : empty_object, doc);
  const Difference& difference = *changes.difference_in(write.api_version);
  const bool unchanged = !managers && live && difference.empty();
  if (unchanged && !converts_by_crd(write)) return std::nullopt;
  if (!managers) {
    Result<Managers> before = managers_for_update(write, managed_fields, difference);
    managers = before ? std::move(*before) : Managers();
  }
  if (unchanged && !has_other_version(*managers, write.api_version)) return std::nullopt;
  converter.check_managers(live ? *live : empty_object, *managers);
  take_ownership(write, changes, *managers);
  if (failure) *failure = converter.failure();
  return converter.failure() ? std::string() : write_managers(std::move(*managers));
}

namespace {

// Performs one server-side apply of a validated configuration.
class Applier {
 public:
  Applier(const FieldWrite& write, const Value& live, const Value& config, Managers managers)
      : write_(write), live_(live), config_(config), managers_(std::move(managers)) {
    for (Manager& m : managers_) {
      if (const Type* type = type_in(write_, m.api_version))
        reconcile_with_schema(m.fields, Shape::of(*type));
    }
  }

  // Takes over the fields that other managers own and that change, and returns those conflicts.
  // Then document() and managers() hold the result.
  Result<Managers> run() {
    converter_.check_managers(live_, managers_);
    const Shape shape = Shape::of(*write_.type);
    document_ = live_;
    merge(document_, config_, shape);
    const Manager manager = manager_of(write_, true);
    Manager next = manager;
    next.fields = fields_of(config_, shape);
    next.fields.subtract_trees(FieldSet::of(write_.ignored));
    next.fields.subtract(untracked_fields());
    if (Manager* before = find_manager(managers_, manager)) {
      next.time = before->time;
      prune(std::exchange(*before, std::move(next)));
    } else {
      managers_.push_back(std::move(next));
    }
    Managers conflicts = update_other_managers(manager);
    if (const auto& failure = converter_.failure()) return *failure;
    std::erase_if(managers_, [](const Manager& m) { return m.fields.empty(); });
    // As upstream, a no-op apply does not update the timestamp.
    Manager* applier = find_manager(managers_, manager);
    if (applier && document_ != live_) applier->time = write_.now;
    return conflicts;
  }

  Value& document() { return document_; }
  Managers& managers() { return managers_; }

 private:
  // Removes deleted and changed fields from the others, drops managers of removed versions, and
  // returns the conflicts: changed fields that other managers own.
  Managers update_other_managers(const Manager& manager) {
    Changes changes(write_, converter_, live_, document_);
    Managers conflicts;
    std::erase_if(managers_, [&](const Manager& m) {
      return !m.same_as(manager) && !changes.difference_in(m.api_version);
    });
    for (Manager& m : managers_) {
      if (m.same_as(manager)) continue;
      const Difference* difference = changes.difference_in(m.api_version);
      m.fields.subtract(difference->removed);
      if (difference->changed.empty()) continue;
      Manager conflict = m;
      conflict.fields.intersect(difference->changed);
      m.fields.subtract(conflict.fields);
      if (!conflict.fields.empty()) conflicts.push_back(std::move(conflict));
    }
    return conflicts;
  }

  Value in_version(const Value& doc, std::string_view from, std::string_view to) {
    return from == to ? doc : converter_.convert(doc, to, "failed to prune fields: ");
  }

  // Removes the fields that this manager applied last time and that are now unowned.
  void prune(const Manager& last) {
    const Manager& manager = *find_manager(managers_, last);
    // A field that does not survive the conversion to another manager's version is removed too.
    const bool lossy = converts_by_crd(write_) && has_other_version(managers_, last.api_version);
    if (!lossy && last.api_version == manager.api_version && manager.fields.contains(last.fields))
      return;
    const Type* type = type_in(write_, last.api_version);
    if (!type) return;
    const Shape shape = Shape::of(*type);
    const Value merged = in_version(document_, write_.api_version, last.api_version);
    if (converter_.failure()) return;
    FieldSet previous_fields = last.fields;
    add_parents(previous_fields, shape);
    Value pruned = merged;
    remove(pruned, previous_fields, shape);
    std::string_view version = last.api_version;
    for (const std::string_view v : versions_of_managers(last.api_version)) {
      Value whole = in_version(merged, last.api_version, v);
      pruned = in_version(pruned, version, v);
      if (converter_.failure()) return;
      pruned = add_back_owned_items(std::move(whole), pruned, v);
      version = v;
    }
    pruned = in_version(pruned, version, last.api_version);
    if (converter_.failure()) return;
    // Restore fields that were removed with their parent although this manager never owned them.
    FieldSet to_remove = missing(merged, pruned, {}, shape);
    to_remove.intersect(previous_fields);
    pruned = merged;
    remove(pruned, to_remove, shape);
    document_ = in_version(pruned, last.api_version, write_.api_version);
  }

  // `first`, then the others that are still served.
  std::vector<std::string_view> versions_of_managers(std::string_view first) const {
    std::vector<std::string_view> out{first};
    for (const Manager& m : managers_) {
      const bool seen = std::find(out.begin(), out.end(), m.api_version) != out.end();
      if (!seen && type_in(write_, m.api_version)) out.push_back(m.api_version);
    }
    return out;
  }

  // Returns the fields of `merged` that are in neither `pruned` nor `owned`.
  static FieldSet missing(const Value& merged, const Value& pruned, FieldSet owned,
                          const Shape& shape) {
    FieldSet out = fields_of(merged, shape);
    FieldSet left = fields_of(pruned, shape);
    add_parents(out, shape);
    add_parents(left, shape);
    add_parents(owned, shape);
    out.subtract(left);
    out.subtract(owned);
    return out;
  }

  Value add_back_owned_items(Value merged, const Value& pruned,
                             std::string_view api_version) const {
    const Shape shape = Shape::of(*type_in(write_, api_version));
    FieldSet owned = untracked_fields();  // metadata stays when its last owned field is removed
    for (const Manager& m : managers_) {
      if (m.api_version == api_version) owned.add(m.fields);
    }
    const FieldSet to_remove = missing(merged, pruned, std::move(owned), shape);
    remove(merged, to_remove, shape);
    return merged;
  }

  const FieldWrite& write_;
  const Value& live_;
  const Value& config_;
  VersionConverter converter_{write_};
  Managers managers_;
  Value document_;
};

Error conflict_error(Managers conflicts) {
  std::stable_sort(conflicts.begin(), conflicts.end(),
                   [](const Manager& a, const Manager& b) { return a.name < b.name; });
  auto details = std::make_shared<ErrorDetails>();
  std::string list;
  constexpr std::size_t kMaxListedBytes = 128 * 1024;
  Budget bytes(kMaxListedBytes);
  std::size_t count = 0;
  for (const Manager& m : conflicts) {
    count += m.fields.path_count();
    if (bytes.exceeded()) continue;
    const std::string manager = format_manager(m);
    list += (list.empty() ? "conflicts with " : "\nconflicts with ") + manager + ":";
    for (const std::string& path : m.fields.paths(bytes)) {
      details->causes.push_back({"FieldManagerConflict", "conflict with " + manager, path});
      list += "\n- " + path;
    }
  }
  if (count > details->causes.size()) list += "\nfurther conflicts are omitted";
  const Cause& first = details->causes.front();
  std::string message = fmt::format("Apply failed with {}", count);
  message +=
      count == 1 ? " conflict: " + first.message + ": " + first.field : " conflicts: " + list;
  return Error{Code::conflict, std::move(message), std::move(details)};
}

std::string display_kind(std::string_view api_version, std::string_view kind) {
  const std::string group = api_version.find('/') == std::string_view::npos ? "/" : "";
  return group + std::string(api_version) + ", Kind=" + std::string(kind);
}

Result<void> check_configuration(const FieldWrite& write, const Value& config) {
  const metav1::PartialObjectMetadata object(config);
  const String& api_version = object.api_version();
  const String& kind = object.kind();
  if (api_version != write.api_version || kind != write.kind) {
    return Error{Code::bad_request, "invalid object type: " + display_kind(api_version, kind)};
  }
  if (object.metadata().json().has("managedFields")) {  // even if it is null or empty
    return Error{Code::bad_request, "metadata.managedFields must be nil"};
  }
  const std::vector<std::string> problems = validate_typed(config, *write.type);
  if (problems.empty()) return {};
  const std::string message = "failed to create typed patch object (" + object.ns() + "/" +
                              object.name() + "; " + display_kind(api_version, kind) + "): ";
  return Error{Code::internal, message + list_problems(problems)};
}

// A custom object can be valid and yet unfit for merging, or be older than its schema.
Result<void> check_live_object(const FieldWrite& write, const Value* live) {
  if (!live || !write.type->schema) return {};
  const auto problems = validate_typed(*live, *write.type, RepeatedItems::allow);
  if (problems.empty()) return {};
  return Error{Code::internal, "failed to create typed live object: " + list_problems(problems)};
}

// Returns the fields set by client-side apply that still match the live object. kubectl may take
// them over without a conflict.
FieldSet client_side_applied_fields(const FieldWrite& write, const Value& live) {
  const Result<Value> last = parse_json(ObjectView(live).annotations()[kLastApplied]);
  if (!last || metav1::TypeMeta(*last).api_version() != write.api_version) return {};
  if (!validate_typed(*last, *write.type).empty()) return {};
  const Shape shape = Shape::of(*write.type);
  const Difference difference = compare(*last, live, shape);
  FieldSet out = fields_of(*last, shape);
  out.subtract(difference.changed);
  out.subtract(difference.removed);
  return out;
}

// Updates the last-applied annotation, so that client-side apply keeps working.
void refresh_last_applied(const Value& config, Value& doc) {
  if (ObjectView(doc).annotations()[kLastApplied].empty()) return;
  Value applied = config;
  if (Value own = ObjectView(applied).annotations().json(); own.erase(kLastApplied)) {
    // Unlike MapEditor::erase(), this keeps an empty map.
    const auto metadata = edit<metav1::PartialObjectMetadata>(applied).metadata();
    metadata.set_annotations(MapView<std::string>(own));
  }
  applied = with_sorted_keys(std::move(applied));
  const auto annotations = edit<metav1::PartialObjectMetadata>(doc).metadata().annotations();
  annotations.set(kLastApplied, to_json(applied) + "\n");
  std::size_t size = 0;
  for (const auto [name, value] : annotations.view()) size += name.size() + value.size();
  if (size > kMaxAppliedAnnotationsBytes) annotations.erase(kLastApplied);
}

// Returns the initial managers for the first apply to an object without managedFields.
Managers managers_of_untracked(const FieldWrite& write, const Value& live) {
  Managers managers;
  const Value empty_object = Value::object();
  FieldWrite before = write;
  before.manager = "before-first-apply";
  VersionConverter converter(before);
  Changes changes(before, converter, empty_object, live);
  take_ownership(before, changes, managers);
  return managers;
}

}  // namespace

Result<Applied> apply_configuration(const FieldWrite& write, const Value* live,
                                    std::string_view managed_fields, const Value& config,
                                    bool force) {
  SKIFF_CHECK(check_configuration(write, config));
  SKIFF_CHECK(check_live_object(write, live));
  const Value empty_object = Value::object();
  const Value& before = live ? *live : empty_object;
  auto managers = read_managers(managed_fields);
  if (!managers) return annotate(managers.error(), "failed to decode managed fields");
  if (live && managers->empty()) *managers = managers_of_untracked(write, before);
  const bool is_kubectl = write.manager == "kubectl";
  Applier applier(write, before, config, std::move(*managers));
  SKIFF_TRY(Managers conflicts, applier.run());
  if (force) conflicts.clear();
  if (!conflicts.empty() && is_kubectl) {
    const FieldSet allowed = client_side_applied_fields(write, before);
    for (Manager& m : conflicts) m.fields.subtract(allowed);
    std::erase_if(conflicts, [](const Manager& m) { return m.fields.empty(); });
  }
  if (!conflicts.empty()) return conflict_error(std::move(conflicts));
  Applied out{std::move(applier.document()), write_managers(std::move(applier.managers()))};
  if (is_kubectl) refresh_last_applied(config, out.document);
  return out;
}

bool equal_ignoring_timestamps(std::string_view managed_fields, std::string_view other) {
  if (managed_fields == other) return true;
  const auto a = read_managers(managed_fields);
  const auto b = read_managers(other);
  if (!a || !b) return false;
  return std::is_permutation(
      a->begin(), a->end(), b->begin(), b->end(), [](const Manager& x, const Manager& y) {
        return x.same_as(y) && x.api_version == y.api_version && x.fields == y.fields;
      });
}

}  // namespace skiff::api

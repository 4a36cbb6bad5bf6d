// kubectl label and annotate.

#include "skiff/api/selector.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

Error overwrite_error(bool is_label, const std::string& key, const std::string& old) {
  const std::string conflict = "'" + key + "' already has a value (" + old + ")";
  return bad_request(is_label ? conflict + ", and --overwrite is false"
                              : "--overwrite is false but found the following declared "
                                "annotation(s): " +
                                    conflict);
}

Task<Result<void>> change_metadata(Session* s, Target target, TargetsAndChanges changes) {
  const Options& o = s->request.options;
  const bool is_label = s->request.verb == "label";
  const char* field = is_label ? "labels" : "annotations";
  Value current = target.object->metadata()[field];
  Value map = Value::object();
  for (const auto& [key, value] : changes.set) {
    const Value* old = current.find(key);
    if (old != nullptr && old->as_string() == value) continue;
    const bool overwrites = o.overwrite || (!is_label && key == kChangeCause);
    if (old != nullptr && !overwrites) co_return overwrite_error(is_label, key, old->as_string());
    map.set(key, value);
  }
  const bool adds = !map.empty();
  std::string operation = adds ? "labeled" : "not labeled";
  for (const std::string& key : changes.removed) {
    if (current.has(key)) {
      map.set(key, Value());
      operation = adds ? "modified" : "unlabeled";
    } else if (is_label && !o.list && s->request.dry_run != DryRun::client) {
      print_out("label \"{}\" not found.\n", key);
    }
  }
  if (o.list) {
    api::merge_patch(current, map);
    for (const auto& [key, value] : current.members()) print_out("{}={}\n", key, value.as_string());
    co_return Result<void>();
  }
  if (is_label && map.empty()) {
    print_result(*s, target.object->root(), operation);
    co_return Result<void>();
  }
  if (!is_label) operation = "annotated";
  Value patch = Value::object();
  patch.member("metadata").set(field, std::move(map));
  co_return co_await write_and_print(s, target, patch_with(api::PatchType::merge, patch),
                                     operation);
}

}  // namespace

Task<Result<int>> run_label_or_annotate(Session* s) {
  const Request& r = s->request;
  const std::string noun = r.verb == "label" ? "label" : "annotation";
  SKIFF_CO_TRY(const auto changes, split_changes(r.arguments, noun));
  if (!changes.has_changes() && !r.options.list) {
    co_return bad_request("at least one " + noun + " update is required");
  }
  for (const auto& [key, value] : changes.set) {
    if (r.verb != "label") break;
    SKIFF_CO_CHECK(api::LabelSelector::check({key, api::LabelSelector::Operator::in, {value}}));
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, changes.targets));
  for (const Target& target : targets) s->check(co_await change_metadata(s, target, changes));
  co_return 0;
}

}  // namespace skiff::kubectl

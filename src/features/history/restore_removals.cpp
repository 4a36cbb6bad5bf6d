#include "restore_removals.hpp"

#include <algorithm>
#include <set>

#include "shown_text.hpp"
#include "skiff/api/editors/meta.hpp"

namespace skiff::history {
namespace {

// For the UID of each object that will be deleted, the index of the step that causes it.
using DeletionCauses = std::map<std::string, std::size_t>;

void add_collected(DeletionCauses& causes, std::vector<RestoreStep>& steps,
                   std::vector<const ResourceObject*> newer) {
  const auto is_deleted = [&](auto owner) { return causes.contains(owner.uid()); };
  const auto collect = [&](const ResourceObject* d) {
    const auto meta = api::object_meta(d->object);
    const auto owners = meta.owner_references();
    if (causes.contains(meta.uid())) return true;
    if (owners.empty() || !std::ranges::all_of(owners, is_deleted)) return false;
    const std::size_t cause = causes.at((*owners.begin()).uid());
    causes[meta.uid()] = cause;
    if (!is_derived(*d)) steps[cause].dependents.push_back(shown_name(*d->resource, meta.name()));
    return true;
  };
  while (std::erase_if(newer, collect) > 0) {
  }
}

void release_from_deleted_owners(const ResourceObject& live, const DeletionCauses& causes,
                                 std::vector<RestoreStep>& steps) {
  const auto meta = api::object_meta(live.object);
  const auto is_deleted = [&](api::metav1::OwnerReference o) { return causes.contains(o.uid()); };
  if (std::ranges::none_of(meta.owner_references(), is_deleted)) return;
  auto step = std::ranges::find_if(steps, [&](const RestoreStep& other) {
    return api::object_meta(other.before).uid() == meta.uid();
  });
  if (step == steps.end()) {
    step = steps.insert(step, {RestoreStep::Type::update, live.resource, meta.name(),
                               meta.namespace_(), live.object, live.object});
  }
  const auto edited = api::edit<api::metav1::PartialObjectMetadata>(step->document).metadata();
  edited.owner_references().erase_if(is_deleted);
  step->sets_owners = true;
}

}  // namespace

void plan_dependents(std::vector<RestoreStep>& steps, const std::vector<ResourceObject>& earlier,
                     const std::vector<ResourceObject>& live) {
  DeletionCauses causes;
  for (std::size_t i = 0; i < steps.size(); ++i) {
    if (steps[i].type == RestoreStep::Type::remove)
      causes[api::object_meta(steps[i].document).uid()] = i;
  }
  std::set<std::string> wanted;
  for (const ResourceObject& d : earlier) {
    if (!is_derived(d)) wanted.insert(key_of(d));
  }
  std::vector<const ResourceObject*> staying;
  std::vector<const ResourceObject*> newer;
  for (const ResourceObject& d : live) (wanted.contains(key_of(d)) ? staying : newer).push_back(&d);
  add_collected(causes, steps, std::move(newer));
  for (const ResourceObject* d : staying) release_from_deleted_owners(*d, causes, steps);
}

}  // namespace skiff::history

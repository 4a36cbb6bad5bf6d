#include "apps/revisions.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {
namespace {

constexpr int kNameAttempts = 10;
constexpr std::size_t kMaxRevisionPrefix = 223;  // revision name prefix limit, as upstream

Value sorted_members(const Value& value) {
  if (value.is_array()) {
    Value out = Value::array();
    for (const Value& item : value.items()) out.push_back(sorted_members(item));
    return out;
  }
  if (!value.is_object()) return value;
  std::vector<api::Member> members;
  for (const api::Member& m : value.members()) {
    if (!m.value.is_null()) members.push_back({m.name, sorted_members(m.value)});
  }
  std::ranges::sort(members, {}, [](const api::Member& m) -> std::string_view { return m.name; });
  return Value::object(std::move(members));
}

// ControllerRevision.data: the strategic merge patch that restores `pod_template`, which is the
// same for both kinds of owner. Its members are sorted, because kubectl compares bytes to see
// whether an undo would change anything.
Value revision_data(corev1::PodTemplateSpec pod_template) {
  Value replacement = pod_template.json();
  replacement.set("$patch", "replace");
  Value patch;
  api::edit<appsv1::StatefulSet>(patch).spec().set_template(
      Document<corev1::PodTemplateSpec>(sorted_members(replacement)));
  return patch;
}

// Compares `revision` with `data` after defaulting, so that new defaults in an upgrade do not
// restart every pod.
template <class Owner>
bool same_with_defaults(Owner owner, appsv1::ControllerRevision revision, const Value& data) {
  constexpr api::ResourceName name = Owner::kResource;
  Value restored = owner.json();
  api::edit<Owner>(restored).spec().set_template(template_of(revision));
  api::apply_defaults(*api::find_kind(name.group, name.version, name.kind), restored);
  return revision_data(Owner(restored).spec().template_()) == data;
}

}  // namespace

Document<corev1::PodTemplateSpec> template_of(appsv1::ControllerRevision revision) {
  Document pod_template(appsv1::StatefulSet(revision.data()).spec().template_());
  pod_template.edit().json().erase("$patch");
  return pod_template;
}

template <class Owner>
RevisionPlan plan_revision(Owner owner, std::span<const RevisionPtr> sorted) {
  if (sorted.empty()) return {};
  const Value data = revision_data(owner.spec().template_());
  const RevisionPtr& newest = sorted.back();
  RevisionPlan plan{newest, newest->revision()};
  if (newest->data() == data) return plan;
  for (std::size_t i = sorted.size() - 1; i-- > 0;) {
    if (sorted[i]->data() == data) return {sorted[i], plan.number + 1};
  }
  if (same_with_defaults(owner, *newest, data)) return plan;
  return {nullptr, plan.number + 1};
}

template <class Owner>
Document<appsv1::ControllerRevision> new_revision(Owner owner, std::string_view hash_label,
                                                  std::int64_t number, std::int64_t collisions) {
  Value data = revision_data(owner.spec().template_());
  const std::string hash = template_hash(data, collisions);
  Document<appsv1::ControllerRevision> revision;
  const auto metadata = revision.edit().metadata();
  metadata.set_name(owner.name().substr(0, kMaxRevisionPrefix) + "-" + hash)
      .set_namespace(owner.ns())
      .set_labels(owner.spec().template_().metadata().labels());
  metadata.labels().set(hash_label, hash);
  if (!owner.annotations().empty()) metadata.set_annotations(owner.annotations());
  metadata.owner_references().add(controller_reference(owner));
  revision.edit().set_data(std::move(data)).set_revision(number);
  return revision;
}

std::vector<RevisionPtr> plan_truncation(std::span<const RevisionPtr> sorted,
                                         const std::set<std::string>& live, std::int64_t limit) {
  std::vector<RevisionPtr> old;
  for (const RevisionPtr& revision : sorted) {
    if (!live.contains(revision->name())) old.push_back(revision);
  }
  const auto keep = static_cast<std::size_t>(std::max<std::int64_t>(limit, 0));
  if (old.size() <= keep) return {};
  old.resize(old.size() - keep);
  return old;
}

RevisionPtr History::find(std::string_view name) const {
  const auto at =
      std::ranges::find_if(all, [&](const RevisionPtr& r) { return r->name() == name; });
  return at == all.end() ? nullptr : *at;
}

template <class Owner>
Task<Result<History>> Revisions<Owner>::sync(Ptr<Owner> owner, Outcome* outcome) {
  History history;
  SKIFF_CO_TRY(history.all, co_await revisions_.claim(owner, outcome));
  std::ranges::sort(history.all, {}, [](const RevisionPtr& r) {
    return std::tuple(r->revision(), created_at(*r), std::string_view(r->name()));
  });
  history.collisions = owner->status().collision_count();
  const RevisionPlan plan = plan_revision(*owner, history.all);
  history.update = plan.revision;
  if (plan.revision && plan.revision->revision() == plan.number) co_return history;
  if (plan.revision) {
    Document next(*plan.revision);
    next.edit().set_revision(plan.number);
    SKIFF_CO_TRY(history.update, co_await revisions_.resource().uncached().update(std::move(next)));
    std::erase(history.all, plan.revision);
  } else {
    SKIFF_CO_TRY(history.update, co_await create(owner, plan.number, &history.collisions));
  }
  if (is_controller_of(*owner, *history.update))
    outcome->wrote(revisions_.resource().untyped(), *history.update.object());
  history.all.push_back(history.update);
  co_return history;
}

// If the name belongs to another object, the collision count changes the hash.
template <class Owner>
Task<Result<RevisionPtr>> Revisions<Owner>::create(Ptr<Owner> owner, std::int64_t number,
                                                   std::int64_t* collisions) {
  const auto revisions = revisions_.resource().uncached();
  std::optional<Error> name_conflict;
  for (int attempt = 0; attempt < kNameAttempts; ++attempt) {
    const auto desired = new_revision(*owner, hash_label_, number, *collisions);
    auto created = co_await revisions.create(desired);
    if (created || created.error().code != Code::already_exists) co_return created;
    // The cache may not show that revision yet, or as that of an earlier owner of the same name.
    const NamespacedName key = desired->key();
    SKIFF_CO_TRY(const RevisionPtr existing, co_await revisions.get(key));
    if (existing->labels().contains(hash_label_) && existing->data() == desired->data()) {
      co_return existing;
    }
    name_conflict = created.error();
    ++*collisions;
  }
  co_return *name_conflict;
}

template <class Owner>
Task<Result<void>> Revisions<Owner>::truncate(Ptr<Owner> owner, History history,
                                              std::set<std::string> live, Outcome* outcome) {
  const auto spec = owner->spec();
  std::int64_t limit = spec.has_revision_history_limit() ? spec.revision_history_limit() : 10;
  if (limit < 0) co_return Result<void>{};
  // Only a DaemonSet counts the old revisions that still have pods.
  if constexpr (std::same_as<Owner, appsv1::DaemonSet>) limit -= std::ssize(live) - 1;
  const std::vector<RevisionPtr> excess = plan_truncation(history.all, live, limit);
  for (const RevisionPtr& revision : excess) {
    SKIFF_CO_CHECK(co_await revisions_.resource().remove(revision, outcome));
  }
  co_return Result<void>{};
}

template RevisionPlan plan_revision(appsv1::StatefulSet, std::span<const RevisionPtr>);
template Document<appsv1::ControllerRevision> new_revision(appsv1::StatefulSet, std::string_view,
                                                           std::int64_t, std::int64_t);
template class Revisions<appsv1::DaemonSet>;
template class Revisions<appsv1::StatefulSet>;

}  // namespace skiff::controllers

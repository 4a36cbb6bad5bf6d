#include "apps/revisions.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {
namespace {

constexpr int kNameAttempts = 10;
constexpr std::size_t kMaxPrefixLength = 223;  // revision name prefix limit, as upstream

std::int64_t number_of(const api::Object& revision) { return revision["revision"].as_int(); }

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

// Compares `revision` with `data` after defaulting, so that new defaults in an upgrade do not
// restart every pod.
bool same_with_defaults(const api::Object& owner, const api::Object& revision, const Value& data) {
  const auto gv = api::GroupVersion::parse(owner.api_version());
  const api::Resource* resource =
      gv ? api::find_kind(gv->group, gv->version, owner.kind()) : nullptr;
  if (resource == nullptr) return false;
  Value restored = owner.root();
  restored.member("spec").set("template", template_of(revision));
  api::apply_defaults(*resource, restored);
  return revision_data(restored["spec"]["template"]) == data;
}

}  // namespace

Value revision_data(const Value& pod_template) {
  Value desired = pod_template;
  desired.set("$patch", "replace");
  Value spec = Value::object({{"template", sorted_members(desired)}});
  return Value::object({{"spec", std::move(spec)}});
}

Value template_of(const api::Object& revision) {
  Value out = revision["data"]["spec"]["template"];
  out.erase("$patch");
  return out;
}

void sort_revisions(std::vector<ObjectPtr>& revisions) {
  std::ranges::sort(revisions, [](const ObjectPtr& a, const ObjectPtr& b) {
    if (number_of(*a) != number_of(*b)) return number_of(*a) < number_of(*b);
    const WallTime ta = created_at(*a);
    const WallTime tb = created_at(*b);
    return ta != tb ? ta < tb : a->name() < b->name();
  });
}

RevisionPlan plan_revision(const api::Object& owner, std::span<const ObjectPtr> sorted) {
  if (sorted.empty()) return {};
  const Value data = revision_data(owner["spec"]["template"]);
  const ObjectPtr& newest = sorted.back();
  RevisionPlan plan{newest, number_of(*newest)};
  if ((*newest)["data"] == data) return plan;
  for (std::size_t i = sorted.size() - 1; i-- > 0;) {
    if ((*sorted[i])["data"] == data) return {sorted[i], plan.number + 1};
  }
  if (same_with_defaults(owner, *newest, data)) return plan;
  return {nullptr, plan.number + 1};
}

Value new_revision(const api::Object& owner, std::string_view hash_label, std::int64_t number,
                   std::int64_t collisions) {
  Value data = revision_data(owner["spec"]["template"]);
  const std::string hash = template_hash(data, collisions);
  Value labels = owner["spec"]["template"]["metadata"]["labels"];
  labels.set(hash_label, hash);
  Value meta = Value::object({{"name", owner.name().substr(0, kMaxPrefixLength) + "-" + hash},
                              {"namespace", owner.ns()},
                              {"labels", std::move(labels)}});
  if (!owner.annotations().empty()) meta.set("annotations", owner.annotations());
  meta.member("ownerReferences").push_back(controller_reference(owner));
  return Value::object({{"apiVersion", "apps/v1"},
                        {"kind", "ControllerRevision"},
                        {"metadata", std::move(meta)},
                        {"data", std::move(data)},
                        {"revision", number}});
}

std::vector<ObjectPtr> plan_truncation(std::span<const ObjectPtr> sorted,
                                       const std::set<std::string>& live, std::int64_t limit) {
  std::vector<ObjectPtr> old;
  for (const ObjectPtr& revision : sorted) {
    if (!live.contains(revision->name())) old.push_back(revision);
  }
  const auto keep = static_cast<std::size_t>(std::max<std::int64_t>(limit, 0));
  if (old.size() <= keep) return {};
  old.resize(old.size() - keep);
  return old;
}

ObjectPtr History::find(std::string_view name) const {
  const auto at = std::ranges::find_if(all, [&](const ObjectPtr& r) { return r->name() == name; });
  return at == all.end() ? nullptr : *at;
}

Revisions::Revisions(Context context, Informer& owners, std::string kind, std::string hash_label)
    : context_(context),
      hash_label_(std::move(hash_label)),
      children_(context, owners, context.informers->get(resources::kControllerRevisions),
                std::move(kind), [](const api::Object& owner) {
                  return api::LabelSelector::from(owner["spec"]["selector"]);
                }) {}

Task<Result<History>> Revisions::sync(ObjectPtr owner, Outcome* outcome) {
  SKIFF_CO_TRY(const api::LabelSelector selector,
               api::LabelSelector::from((*owner)["spec"]["selector"]));
  History history;
  std::vector<ObjectPtr> candidates = children_.candidates(*owner);
  SKIFF_CO_TRY(history.all,
               co_await children_.claim(owner, selector, std::move(candidates), outcome));
  sort_revisions(history.all);
  history.collisions = (*owner)["status"]["collisionCount"].as_int();
  const RevisionPlan plan = plan_revision(*owner, history.all);
  history.update = plan.revision;
  if (plan.revision && number_of(*plan.revision) == plan.number) co_return history;
  if (plan.revision) {
    Value next = plan.revision->root();
    next.set("revision", plan.number);
    Ref at = resources::kControllerRevisions.at(plan.revision->key());
    SKIFF_CO_TRY(history.update, co_await context_.client->update(at, std::move(next)));
    std::erase(history.all, plan.revision);
  } else {
    SKIFF_CO_TRY(history.update, co_await make(owner, plan.number, &history.collisions));
  }
  outcome->wrote(children_.informer(), *history.update);
  history.all.push_back(history.update);
  co_return history;
}

// A name that is taken by something else is salted with a count.
Task<Result<ObjectPtr>> Revisions::make(ObjectPtr owner, std::int64_t number,
                                        std::int64_t* collisions) {
  Ref in = resources::kControllerRevisions.in(owner->ns());
  std::optional<Error> taken;
  for (int attempt = 0; attempt < kNameAttempts; ++attempt) {
    Value desired = new_revision(*owner, hash_label_, number, *collisions);
    auto created = co_await context_.client->create(in, desired);
    if (created || created.error().code != Code::already_exists) co_return created;
    // If the response to an earlier attempt was lost, the cache may not show that revision yet.
    const Ref at = in.of(desired);
    SKIFF_CO_TRY(const ObjectPtr existing, co_await context_.client->get(at));
    if (controlled_by(existing->root(), owner->uid()) && (*existing)["data"] == desired["data"]) {
      co_return existing;
    }
    taken = created.error();
    ++*collisions;
  }
  co_return *taken;
}

Task<Result<void>> Revisions::truncate(ObjectPtr owner, History history, std::set<std::string> live,
                                       Outcome* outcome) {
  const std::int64_t limit = (*owner)["spec"]["revisionHistoryLimit"].as_int(10);
  const std::vector<ObjectPtr> excess = plan_truncation(history.all, live, limit);
  std::vector<Write> writes;
  for (const ObjectPtr& revision : excess) {
    Write write;
    write.type = Write::Type::remove;
    write.ref = resources::kControllerRevisions.at(revision->key());
    write.delete_options.uid = revision->uid();
    writes.push_back(std::move(write));
  }
  if (writes.empty()) co_return Result<void>{};
  const auto results = co_await context_.client->batch(std::move(writes));
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i]) {
      outcome->removed(children_.informer(), *excess[i]);
    } else if (results[i].error().code != Code::not_found) {
      co_return results[i].error();
    }
  }
  co_return Result<void>{};
}

}  // namespace skiff::controllers

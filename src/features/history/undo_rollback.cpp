#include "undo_rollback.hpp"

#include <algorithm>
#include <set>

#include "restore_owners.hpp"
#include "restore_volumes.hpp"
#include "restore_writes.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::history {
namespace {

constexpr Duration kRollbackDeletionTimeout = 30s;
constexpr Duration kRollbackPollInterval = 100ms;

std::int64_t revision_of(const api::Value& object) {
  return parse_integer<std::int64_t>(api::object_meta(object).resource_version()).value_or(0);
}

class Rollback {
 public:
  Rollback(Session* session, std::int64_t revision) : session_(session), revision_(revision) {}

  // `first` is the undo's first creation.
  Task<void> find_older_objects(const UndoWrite* first, UndoScope scope) {
    const auto older = co_await read_objects(session_, scope, revision_of(first->result) - 1);
    if (!older) co_return;  // then the deletions fail too
    for (const ResourceObject& d : older->objects) kept_.insert(api::object_meta(d.object).uid());
  }

  Task<void> revert(const UndoWrite* write, UndoScope scope) {
    const RestoreStep& step = write->step;
    Result<void> reverted;
    if (step.type == RestoreStep::Type::update) {
      reverted = co_await revert_update(write);
    } else if (step.type == RestoreStep::Type::remove) {
      reverted = co_await revert_removal(&step);
    } else {
      reverted = co_await revert_creation(write, scope);
    }
    if (!reverted) remains += "  " + one_line(reverted.error().message) + "\n";
  }

  // The undo cannot be repeated until these are gone.
  Task<void> wait_for_deletions() {
    const TimePoint deadline = session_->env.clock->now() + kRollbackDeletionTimeout;
    for (const UndoWrite* write : deleted_) {
      const RestoreStep& step = write->step;
      const std::string path = client::path_of(ref_of_step(*session_, step));
      for (;;) {
        const Result<api::Value> live = co_await read_document(session_, path);
        if (live && api::object_meta(*live).uid() != api::object_meta(write->result).uid()) break;
        if (session_->env.clock->now() >= deadline) {
          remains += "  " + shown_name(*step.resource, step.name) + " is still being deleted\n";
          break;
        }
        co_await session_->env.clock->sleep_for(kRollbackPollInterval);
      }
    }
  }

  void keep(const UndoWrite& write) { kept_.insert(api::object_meta(write.result).uid()); }

  std::string remains;

 private:
  // The history records which state this restores, so the next undo skips both writes.
  Task<Result<void>> revert_update(const UndoWrite* write) {
    RestoreStep step = write->step;
    step.document = std::exchange(step.before, write->result);
    SKIFF_CO_CHECK(co_await apply_step(session_, &step, false, revision_of(step.document)));
    co_return Result<void>();
  }

  Task<Result<void>> revert_removal(const RestoreStep* removal) {
    const ResourceObject earlier{removal->resource, removal->document};
    const std::string name = shown_name(*removal->resource, removal->name);
    RestoreStep step = *removal;
    step.type = RestoreStep::Type::create;
    step.before = earlier.object;
    step.document = document_for_create(*step.resource, earlier.object);
    const Result<std::string> loss = co_await plan_volume(session_, &step);
    if (!loss || !loss->empty())
      co_return bad_request(name + " is deleted: " + (loss ? *loss : loss.error().message));
    const auto created = co_await apply_step(session_, &step, false, revision_of(earlier.object));
    if (!created) co_return annotate(created.error(), name + " is deleted");
    if (created->is_null()) co_return bad_request(name + " is being deleted");
    SKIFF_CO_CHECK(co_await restore_owners(session_, &earlier));
    remains += "  " + name + " was deleted, and is back with a new UID\n";
    for (const std::string& dependent : removal->dependents)
      remains += "  " + dependent + " is deleted\n";
    co_return Result<void>();
  }

  Task<Result<void>> revert_creation(const UndoWrite* write, UndoScope scope) {
    const RestoreStep& created = write->step;
    const std::string name = shown_name(*created.resource, created.name);
    if (restores_data(created)) co_return bad_request(name + " stays, because it has its data");
    if (created.resource->is("", "namespaces")) {
      if (!remains.empty()) co_return bad_request(name + " stays");
      SKIFF_CO_CHECK(co_await delete_namespace(write));
    } else {
      if (co_await owns_kept_object(write, scope))
        co_return bad_request(name + " stays, because objects that must stay depend on it");
      RestoreStep step = created;
      step.type = RestoreStep::Type::remove;
      step.document = write->result;
      const auto removed = co_await apply_step(session_, &step, false, 0);
      if (!removed && removed.error().code != Code::not_found) co_return removed.error();
    }
    deleted_.push_back(write);
    co_return Result<void>();
  }

  // A controller may have adopted it, as a Deployment does with ReplicaSets.
  Task<bool> owns_kept_object(const UndoWrite* write, UndoScope scope) {
    if (!live_) {
      Result<ObjectSet> read = co_await read_objects(session_, scope, 0);
      if (!read) co_return false;
      live_ = std::move(read->objects);
    }
    co_return std::ranges::any_of(
        dependents_of(api::object_meta(write->result).uid(), *live_),
        [&](const ResourceObject& d) { return kept_.contains(api::object_meta(d.object).uid()); });
  }

  Task<Result<void>> delete_namespace(const UndoWrite* write) {
    const client::Ref ref = ref_of_step(*session_, write->step);
    const std::string uid = api::object_meta(write->result).uid();
    const auto annotation = [&](api::Value value) {
      api::Value patch;
      patch.member("metadata").set("uid", uid);
      patch.member("metadata").member("annotations").set(kRolledBackAnnotation, std::move(value));
      return patch;
    };
    client::HttpClient& client = session_->client;
    const std::string name = shown_name(*write->step.resource, write->step.name);
    auto done =
        co_await client.patch(ref, api::PatchType::merge, annotation(fmt::to_string(revision_)));
    if (done) done = co_await client.remove(ref, {.uid = uid});
    if (done) co_return Result<void>();
    // The first error is the one to report.
    (void)co_await client.patch(ref, api::PatchType::merge, annotation(nullptr));
    co_return annotate(done.error(), name + " stays");
  }

  Session* session_;
  std::int64_t revision_;
  std::set<std::string> kept_;  // UIDs
  std::optional<std::vector<ResourceObject>> live_;
  std::vector<const UndoWrite*> deleted_;
};

}  // namespace

Task<std::string> roll_back(Session* s, std::vector<UndoWrite> writes, std::int64_t revision) {
  Rollback rollback(s, revision);
  const UndoWrite* first_creation = nullptr;
  UndoScope scope = UndoScope::session_namespace;
  for (const UndoWrite& write : writes) {
    if (write.step.type != RestoreStep::Type::create) continue;
    if (first_creation == nullptr) first_creation = &write;
    if (restores_data(write.step)) rollback.keep(write);
    if (write.step.ns != s->ns && !write.step.resource->is("", "namespaces"))
      scope = UndoScope::everything;
  }
  if (first_creation != nullptr) co_await rollback.find_older_objects(first_creation, scope);
  for (auto write = writes.rbegin(); write != writes.rend(); ++write)
    co_await rollback.revert(&*write, scope);
  co_await rollback.wait_for_deletions();
  co_return std::move(rollback.remains);
}

}  // namespace skiff::history

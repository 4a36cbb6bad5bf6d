#include "undo_apply.hpp"

#include <algorithm>

#include "restore_owners.hpp"
#include "restore_writes.hpp"
#include "undo_rollback.hpp"

namespace skiff::history {
namespace {

class UndoWriter {
 public:
  UndoWriter(Session* session, const UndoPlan* plan, UndoOptions options)
      : session_(session), plan_(plan), options_(std::move(options)) {}

  Task<Result<void>> write_all() {
    const std::span<const RestoreStep> steps = plan_->steps;
    const auto removal = std::ranges::find(steps, RestoreStep::Type::remove, &RestoreStep::type);
    const std::span<const RestoreStep> removals(removal, steps.end());
    for (const RestoreStep& step : steps.first(steps.size() - removals.size()))
      SKIFF_CO_CHECK(co_await write(&step));
    for (const ResourceObject& earlier : plan_->owned) SKIFF_CO_CHECK(co_await adopt(&earlier));
    // A deletion cannot be fully reverted, and the writes so far may have changed what is admitted.
    if (!options_.partial && !written.empty()) {
      for (const RestoreStep& step : removals)
        SKIFF_CO_CHECK(co_await apply_step(session_, &step, /*dry_run=*/true, plan_->revision));
    }
    for (const RestoreStep& step : removals) SKIFF_CO_CHECK(co_await write(&step));
    co_return Result<void>();
  }

  UndoReport report;
  std::vector<UndoWrite> written;

 private:
  Result<void> fail_unless_partial(const Error& error) {
    if (!options_.partial) return error;
    report.rejections.push_back(one_line(error.message));
    return {};
  }

  Task<Result<void>> write(const RestoreStep* step) {
    // The preview has said that it is left out.
    if (step->refusal && !options_.plan.empty()) co_return fail_unless_partial(*step->refusal);
    Result<api::Value> result = co_await apply_step(session_, step, false, plan_->revision);
    if (!result && step->resource->is("", "namespaces")) co_return result.error();
    if (!result) co_return fail_unless_partial(result.error());
    report.text += describe_step(*step, "");
    ++report.changes;
    if (!result->is_null()) written.push_back({*step, std::move(*result)});
    co_return Result<void>();
  }

  Task<Result<void>> adopt(const ResourceObject* earlier) {
    const auto meta = api::object_meta(earlier->object);
    Result<OwnerChange> change = co_await restore_owners(session_, earlier);
    if (!change) {
      const std::string name = shown_name(*earlier->resource, meta.name());
      co_return fail_unless_partial(
          annotate(change.error(), "failed to restore the owners of " + name));
    }
    report.text += change->lines;
    if (change->after.is_null()) co_return Result<void>();
    RestoreStep step{RestoreStep::Type::update, earlier->resource, meta.name(),
                     meta.namespace_(),         change->after,     change->before};
    step.sets_owners = true;
    written.push_back({std::move(step), change->after});
    co_return Result<void>();
  }

  Session* session_;
  const UndoPlan* plan_;
  UndoOptions options_;
};

}  // namespace

Task<Result<UndoReport>> apply_plan(Session* s, const UndoPlan* plan, UndoOptions options) {
  UndoWriter writer(s, plan, std::move(options));
  const Result<void> done = co_await writer.write_all();
  if (done) co_return std::move(writer.report);
  Error error = done.error();
  error.message = one_line(error.message) + "\n";
  if (writer.written.empty()) {
    error.message += "Nothing was changed.";
    co_return error;
  }
  const std::string remains = co_await roll_back(s, std::move(writer.written), plan->revision);
  error.message += remains.empty() ? "The undo was rolled back.\n"
                                   : "The undo was rolled back, except for this:\n" + remains;
  error.message += "Correct the cause and repeat it. To restore the other objects, add --partial";
  co_return error;
}

}  // namespace skiff::history

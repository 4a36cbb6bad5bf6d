// skiff undo: rolls an object or namespace back to an earlier state with new writes.
#include <unistd.h>

#include <csignal>

#include "commands.hpp"
#include "skiff/features/history/undo.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "undo_apply.hpp"

namespace skiff::history {
namespace {

// Ctrl-C or a lost terminal would stop the writes halfway.
class IgnoredSignal {
 public:
  explicit IgnoredSignal(int number) : number_(number) {
    struct sigaction ignore {};
    ignore.sa_handler = SIG_IGN;
    ::sigaction(number_, &ignore, &before_);
  }
  ~IgnoredSignal() { ::sigaction(number_, &before_, nullptr); }
  IgnoredSignal(const IgnoredSignal&) = delete;
  IgnoredSignal& operator=(const IgnoredSignal&) = delete;

 private:
  int number_;
  struct sigaction before_ {};
};

// Fails if the plan is not the previewed one, or is incomplete and the user has not accepted that.
Result<void> check_plan(const UndoPlan& plan, const UndoOptions& options) {
  if (!options.plan.empty() && options.plan != plan_id(plan)) {
    return Error{
        Code::conflict,
        "Nothing was changed, because the undo would no longer do what its preview showed"};
  }
  if (!plan.lost_volumes.empty() && !options.allow_empty_volumes) {
    return bad_request(plan.lost_volumes +
                       "Nothing was changed. To continue with empty volumes, run "
                       "skiff undo with --allow-empty-volumes");
  }
  std::string problems = plan.lost_kinds;
  for (const RestoreStep& step : plan.steps) {
    if (step.refusal) problems += one_line(step.refusal->message) + "\n";
  }
  if (problems.empty() || options.partial) return {};
  const bool has_others = plan.whole_namespace || plan.steps.size() > 1;
  return bad_request(
      problems + "Nothing was changed." +
      (has_others ? " To restore the other objects, run skiff undo with --partial" : ""));
}

// Puts the plan's notes before the changes in `report`, and a summary after them.
UndoReport with_notes(const UndoPlan& plan, UndoReport report, bool dry_run) {
  std::string notes;
  for (const std::string* lines : {&plan.lost_volumes, &plan.lost_kinds}) {
    if (!lines->empty()) notes += "warning: " + *lines;
  }
  if (report.text.empty() && report.rejections.empty()) {
    report.text = plan.subject + " unchanged\n";
  } else if (plan.whole_namespace) {
    report.text += fmt::format("{}: {} changes {}, {} failed\n", plan.subject, report.changes,
                               dry_run ? "would be made" : "made", report.rejections.size());
  }
  report.text = notes + plan.notes + report.text;
  return report;
}

UndoReport preview(const UndoPlan& plan, const UndoOptions& options) {
  UndoReport report;
  for (const RestoreStep& step : plan.steps) {
    if (step.refusal) {
      report.rejections.push_back(one_line(step.refusal->message));
    } else {
      report.text += describe_step(step, " (dry run)");
      ++report.changes;
      if (step.type == RestoreStep::Type::remove)
        report.deletions.push_back(shown_name(*step.resource, step.name));
    }
  }
  report.text += plan.owners;
  if (check_plan(plan, options)) report.plan = plan_id(plan);
  return with_notes(plan, std::move(report), /*dry_run=*/true);
}

Task<Result<UndoReport>> carry_out(Session* s, const UndoPlan* plan, UndoOptions options) {
  SKIFF_CO_CHECK(check_plan(*plan, options));
  SKIFF_CO_TRY(UndoReport report, co_await apply_plan(s, plan, options));
  co_return with_notes(*plan, std::move(report), /*dry_run=*/false);
}

std::vector<std::string> deleted_objects(const UndoPlan& plan) {
  std::vector<std::string> names;
  for (const RestoreStep& step : plan.steps) {
    if (step.type != RestoreStep::Type::remove || step.refusal) continue;
    names.push_back(shown_name(*step.resource, step.name));
    names.insert(names.end(), step.dependents.begin(), step.dependents.end());
  }
  return names;
}

// Prints the rejections to stderr, and the rest to stdout. Returns the exit code.
int print_report(const UndoReport& report, const UndoOptions& options) {
  for (const std::string& rejection : report.rejections) {
    print_err("error: {}\n", rejection);
  }
  print_out("{}", report.text);
  if (report.changes == 0 && report.rejections.empty() && options.to_revision > 0) {
    print_out("--to-revision keeps the change with that revision; --before-revision reverts it\n");
  }
  return report.rejections.empty() ? 0 : 1;
}

}  // namespace

Task<Result<int>> run_undo(Session* s, UndoOptions options) {
  SKIFF_CO_TRY(UndoPlan plan, co_await plan_undo(s, options));
  if (options.dry_run) {
    const UndoReport report = preview(plan, options);
    const int exit_code = print_report(report, options);
    if (report.changes > 0 && !report.plan.empty())
      print_out("To make exactly these changes, replace --dry-run by --plan {}\n", report.plan);
    if (!options.plan.empty()) SKIFF_CO_CHECK(check_plan(plan, options));
    co_return exit_code;
  }
  const std::vector<std::string> deleted = deleted_objects(plan);
  const bool confirmed = options.assume_yes || !options.plan.empty();
  if (!deleted.empty() && !confirmed && ::isatty(STDIN_FILENO) == 1) {
    SKIFF_CO_CHECK(check_plan(plan, options));
    print_report(preview(plan, options), options);
    SKIFF_CO_CHECK(
        cmdutil::confirm_deletion(join(deleted, ", ") + ", created since that revision"));
    options.plan = plan_id(plan);
    SKIFF_CO_TRY(plan, co_await plan_undo(s, options));
  }
  const IgnoredSignal interrupt(SIGINT);
  const IgnoredSignal hangup(SIGHUP);
  SKIFF_CO_TRY(const UndoReport report, co_await carry_out(s, &plan, options));
  co_return print_report(report, options);
}

Task<Result<UndoReport>> undo(Env env, client::ClusterAccess access, UndoRequest undo_request) {
  if (!undo_request.dry_run && undo_request.plan.empty())
    co_return bad_request("an undo needs the plan that its dry run has returned");
  Request request{.verb = "undo", .ns = undo_request.ns};
  UndoOptions options;
  options.to_revision = undo_request.to_revision;
  options.keep_later = undo_request.keep_later;
  options.only_recreate = undo_request.only_recreate;
  options.plan = undo_request.plan;
  if (!undo_request.resource.empty())
    request.arguments = {undo_request.resource, undo_request.name};
  Session session(env, std::move(access), std::move(request));
  SKIFF_CO_TRY(const UndoPlan plan, co_await plan_undo(&session, options));
  if (undo_request.dry_run) co_return preview(plan, options);
  co_return co_await carry_out(&session, &plan, options);
}

}  // namespace skiff::history

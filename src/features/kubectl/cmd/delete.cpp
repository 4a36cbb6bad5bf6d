#include "cmd/delete.hpp"

#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

void print_deletion(const Request& r, const Target& t) {
  if (r.options.quiet) return;
  if (r.output == "name") return print_out("{}\n", display_name(*t.resource, t.ref.name));
  const std::string type = display_name(*t.resource, "");
  print_out("{} \"{}\" {}{}{}\n", trim(type, "/"), t.ref.name,
            r.grace_period == 0 ? "force deleted" : "deleted",
            t.resource->namespaced ? " from " + t.ref.ns + " namespace" : "", dry_run_suffix(r));
}

// Only for the verb delete does --force shorten the grace period.
Result<std::int64_t> grace_period_of_delete(const Request& r) {
  if (r.options.now && r.grace_period != -1) {
    return bad_request("--now cannot be combined with --grace-period");
  }
  const std::int64_t seconds = r.options.now ? 1 : r.grace_period;
  if (r.force && seconds > 0) return bad_request("--force cannot be combined with a grace period");
  if (r.force) return 0;
  return seconds == 0 ? 1 : seconds;
}

}  // namespace

Task<Result<std::string>> delete_object(Session* s, Target target) {
  api::DeleteOptions options{.propagation_policy = s->request.options.cascade};
  if (s->request.grace_period >= 0) options.grace_period_seconds = s->request.grace_period;
  SKIFF_CO_TRY(const api::Value response, co_await send_write(s, target, deletion_with(options)));
  const api::metav1::Status status(response);
  co_return std::string(status.kind() == "Status" ? status.details().uid()
                                                  : api::ObjectView(response).uid());
}

Task<std::vector<bool>> delete_and_wait(Session* s, std::vector<Target> targets) {
  const Request& r = s->request;
  std::vector<bool> succeeded(targets.size(), true);
  // Delete everything before waiting: one object's finalizer may wait for another's deletion.
  std::map<std::size_t, std::string> uids;
  for (std::size_t i = 0; i < targets.size(); ++i) {
    const Result<std::string> uid = co_await delete_object(s, targets[i]);
    const bool may_be_gone = r.ignore_not_found || targets[i].object;  // listed, not named
    if (uid) {
      print_deletion(r, targets[i]);
      uids[i] = *uid;
    } else if (!may_be_gone || uid.error().code != Code::not_found) {
      succeeded[i] = s->check(uid);
    }
  }
  if (!r.wait || r.dry_run != DryRun::none || (s->failed && r.verb == "delete"))
    co_return succeeded;
  const TimePoint deadline = s->deadline();
  for (const auto& [i, uid] : uids) {
    const auto gone = co_await wait_for_deletion(s, targets[i].ref, uid, deadline);
    // The right to delete is enough for the command to succeed.
    succeeded[i] = s->check(ignore_error(Code::forbidden, gone));
  }
  co_return succeeded;
}

Task<Result<int>> run_delete(Session* s) {
  Request& r = s->request;
  if (!r.output.empty() && r.output != "name")
    co_return bad_request("delete supports only -o name");
  SKIFF_CO_TRY(r.grace_period, grace_period_of_delete(r));
  SKIFF_CO_TRY(const auto targets, co_await name_targets(s, r.arguments));
  if (r.force) s->warn("Immediate deletion does not wait for the containers to stop.");
  for (const Target& target : targets) {
    if (target.resource->namespaced || r.ns.empty() || r.all_namespaces) continue;
    s->warn("--namespace does not limit the deletion of cluster-scoped resources");
  }
  if (targets.empty() && !s->failed) print_out("No resources found\n");
  co_await delete_and_wait(s, targets);
  co_return 0;
}

}  // namespace skiff::kubectl

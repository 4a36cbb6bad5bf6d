// kubectl replace.

#include "cmd/delete.hpp"
#include "manifests.hpp"
#include "skiff/api/editors/meta.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

Task<Result<void>> replace_one(Session* s, Value object) {
  const Target target = target_of(*s, object);
  object = with_saved_config(*s, std::move(object));
  // Some kinds require a resourceVersion. If it cannot be read, the update says whether it matters.
  if (s->request.dry_run != DryRun::client && api::ObjectView(object).resource_version().empty()) {
    if (const auto live = co_await s->client.get(target.ref)) {
      const auto metadata = api::edit<api::metav1::PartialObjectMetadata>(object).metadata();
      metadata.set_resource_version((*live)->resource_version());
    }
  }
  co_return co_await write_and_print(s, target, update_to(std::move(object)), "replaced");
}

Task<void> delete_and_create(Session* s, std::vector<Value> objects) {
  s->request.ignore_not_found = true;
  s->request.wait = true;
  if (s->request.timeout == 0s) s->request.timeout = 5min;
  std::vector<Target> targets;
  for (const Value& object : objects) targets.push_back(target_of(*s, object));
  const std::vector<bool> gone = co_await delete_and_wait(s, std::move(targets));
  for (std::size_t i = 0; i < objects.size(); ++i) {
    if (gone[i]) s->check(co_await create_and_print(s, std::move(objects[i]), "replaced"));
  }
}

}  // namespace

Task<Result<int>> run_replace(Session* s) {
  const Request& r = s->request;
  if (!r.force && (r.grace_period >= 0 || r.timeout != 0s)) {
    co_return bad_request("--grace-period and --timeout need --force");
  }
  if (r.force && r.dry_run != DryRun::none) {
    co_return bad_request("--dry-run can not be used when --force is set");
  }
  SKIFF_CO_TRY(auto objects, co_await find_manifests(s));
  if (r.force) {
    co_await delete_and_create(s, std::move(objects));
  } else {
    for (Value& object : objects) s->check(co_await replace_one(s, std::move(object)));
  }
  co_return 0;
}

}  // namespace skiff::kubectl

// kubectl create.

#include "generate.hpp"
#include "manifests.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// `create token ACCOUNT` prints a token and creates no object.
Task<Result<int>> create_token(Session* s, std::string account) {
  using api::authenticationv1::TokenRequest;
  api::Document<TokenRequest> request;
  const auto spec = request.edit().spec();
  if (s->request.dry_run != DryRun::none) co_return bad_request("create token has no dry run");
  const Duration lifetime = s->request.options.duration.value_or(0s);
  if (lifetime % 1s != 0s) co_return bad_request("--duration must be whole seconds");
  spec.set_expiration_seconds(api::omit_empty(lifetime / 1s));
  const Target target{.ref = client::resources::kServiceAccounts.at(s->ns, account).sub("token")};
  SKIFF_CO_TRY(const Value created, co_await send_write(s, target, creation_of(request.json())));
  if (s->request.output.empty()) {
    print_out("{}\n", TokenRequest(created).status().token());
  } else {
    print_result(*s, created, "");
  }
  co_return 0;
}

Task<Result<Value>> job_from_cron_job(Session* s, std::string name) {
  if (!s->request.options.image.empty() || !s->request.after_dashes.empty()) {
    co_return bad_request("--from cannot be combined with --image or a command");
  }
  SKIFF_CO_TRY(const auto found, co_await name_targets(s, {s->request.options.from}));
  if (found.size() != 1 || !found[0].resource->is("batch", "cronjobs")) {
    co_return bad_request("--from must be cronjob/NAME");
  }
  SKIFF_CO_TRY(const auto source, co_await s->client.get(found[0].ref));
  const api::batchv1::CronJob cron(source->root());
  Value job = cron.spec().job_template().json();
  const auto metadata =
      api::edit<api::batchv1::Job>(job).set_api_version("batch/v1").set_kind("Job").metadata();
  metadata.set_name(name).annotations().set("cronjob.kubernetes.io/instantiate", "manual");
  const auto owner = metadata.owner_references().add().set_api_version("batch/v1");
  owner.set_controller(true).set_kind("CronJob").set_name(cron.name()).set_uid(cron.uid());
  co_return job;
}

// kubectl formats server errors differently for objects generated from flags.
Error create_error(const Error& e, const std::vector<std::string>& arguments) {
  if (arguments.empty() || arguments[0] == "namespace" || arguments[0] == "ns" ||
      arguments[0].ends_with("role")) {
    return e;
  }
  std::string subject = arguments[0] + ":";
  if (arguments[0] == "secret") subject = "secret";
  if (arguments[0] == "poddisruptionbudget") subject = "poddisruptionbudgets:";
  if (arguments[0] == "service" && arguments.size() > 1 && !service_type(arguments[1]).empty()) {
    subject = service_type(arguments[1]) + " service:";
  }
  return bad_request("failed to create " + subject + " " + e.message);
}

}  // namespace

Task<Result<int>> run_create(Session* s) {
  const auto& arguments = s->request.arguments;
  if (arguments.size() == 2 && arguments[0] == "token")
    co_return co_await create_token(s, arguments[1]);
  std::vector<Value> objects(1);
  if (arguments.size() == 2 && arguments[0] == "job" && !s->request.options.from.empty()) {
    SKIFF_CO_TRY(objects[0], co_await job_from_cron_job(s, arguments[1]));
  } else if (s->request.files.empty()) {
    Result<Value> generated = generate(arguments, *s);
    if (generated.error().reason == kUnknownResourceType) {  // in the rules of a role
      SKIFF_CO_CHECK(co_await discover_resources(s));
      generated = generate(arguments, *s);
    }
    SKIFF_CO_TRY(objects[0], generated);
  } else {
    SKIFF_CO_TRY(objects, co_await find_manifests(s));
  }
  for (Value& object : objects) {
    const auto result = co_await create_and_print(s, std::move(object), "created");
    if (result) continue;
    if (objects.size() == 1) co_return create_error(result.error(), arguments);
    s->report_error(result.error());
  }
  co_return 0;
}

}  // namespace skiff::kubectl

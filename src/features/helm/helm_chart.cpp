// The HelmChart controller. A Job installs, upgrades or uninstalls the release, with the image and
// values from the HelmChart and its HelmChartConfig (k3s' documentation, "Using the Helm
// Controller").
//
// The Job carries hashes of its inputs. When it is no longer current, it is deleted, pod first,
// and recreated, so that two helm processes never work on one release.
#include "helm_kinds.hpp"
#include "helm_plan.hpp"
#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/budget.hpp"
#include "static_charts.hpp"

namespace skiff::helm {
namespace {

using api::NamespacedName;
using api::Ptr;
using api::batchv1::Job;
using client::Outcome;
using client::Ref;
namespace resources = client::resources;

const Ref kCharts{"helm.cattle.io", "v1", "helmcharts"};
const Ref kConfigs{"helm.cattle.io", "v1", "helmchartconfigs"};
const Ref kBindings{"rbac.authorization.k8s.io", "v1", "clusterrolebindings"};

constexpr const char* kFinalizer = "helmcharts.helm.cattle.io/uninstall";
constexpr Duration kInitialRetryDelay = 50ms;  // for the kinds to be served
constexpr Duration kMaxRetryDelay = 10s;
constexpr Duration kInputPollPeriod = 60s;
constexpr std::size_t kMaxSecretMebibytes = 8;  // of a chart's valuesSecrets, which are hashed

// Whether the controller, or that of k3s, created `object` for a chart of this name.
bool belongs_to(const api::Object& candidate, const api::Object& chart) {
  const api::metav1::PartialObjectMetadata object(candidate.root());
  const auto is_chart = [&](api::metav1::OwnerReference owner) {
    return owner.kind() == "HelmChart" && owner.name() == chart.name();
  };
  return object.labels()[kHelmChartLabel] == chart.name() ||
         object.metadata().owner_references().find_if(is_chart).is_set();
}

class HelmController final : public controllers::LoopController {
 public:
  HelmController(controllers::Context context, HelmSettings settings)
      : LoopController(context, "helm"),
        settings_(std::move(settings)),
        crd_informers_(context.env, *context.client),
        charts_(*context.client, crd_informers_.get(kCharts)),
        configs_(*context.client, crd_informers_.get(kConfigs)) {
    reconciles(charts_);
    reconciles(configs_);
    watches(jobs_, [](Job job) { return NamespacedName{job.ns(), job.labels()[kHelmChartLabel]}; });
  }

  // Its CRDs must be established, by the CRD controller, before they can be watched.
  void start(TaskGroup& group) override { group.spawn("helm kinds", start_when_served(&group)); }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<void> start_when_served(TaskGroup* group);
  Task<Result<void>> create_crds();
  Task<Result<HelmSecrets>> secrets_of(const api::Object* chart, HelmChartConfig config);
  Task<Result<ObjectPtr>> with_static_content(ObjectPtr chart);
  Task<Result<Outcome>> install(ObjectPtr chart);
  Task<Result<Outcome>> uninstall(ObjectPtr chart);
  Task<Result<bool>> has_release(const api::Object* chart);
  Task<Result<bool>> may_hold_data(const api::Object* chart);
  Task<Result<void>> create_job(ObjectPtr chart, HelmJobPlan plan, Outcome* outcome);
  Task<Result<Outcome>> remove_job(Ptr<Job> job);
  Task<Result<Outcome>> clean_up(ObjectPtr chart);

  HelmSettings settings_;
  client::InformerFactory crd_informers_;
  client::CachedResource<HelmChart> charts_;
  client::CachedResource<HelmChartConfig> configs_;
  // A cache of all Jobs would keep every finished one in memory.
  client::CachedResource<Job> jobs_{
      *context_.client,
      context_.informers->get(resources::kJobs, {.label_selector = kHelmChartLabel})};
};

Task<Result<void>> HelmController::create_crds() {
  std::vector<Value> definitions = helm_definitions();
  for (Value& definition : definitions) {
    const Ref& crds = resources::kCustomResourceDefinitions;
    const Ref at = crds.at("", api::ObjectView(definition).name());
    const auto present = co_await context_.client->get(at);
    if (present) continue;
    if (present.error().code != Code::not_found) co_return present.error();
    const auto created = co_await context_.client->create(crds, std::move(definition));
    if (!created && created.error().code != Code::already_exists) co_return created.error();
  }
  client::ListOptions first_page;
  first_page.limit = 1;
  for (const Ref* collection : {&kCharts, &kConfigs}) {
    SKIFF_CO_CHECK(co_await context_.client->list(*collection, first_page));
  }
  co_return Result<void>();
}

Task<void> HelmController::start_when_served(TaskGroup* group) {
  co_await context_.informers->wait_synced();
  for (Backoff backoff(kInitialRetryDelay, kMaxRetryDelay);;) {
    if (co_await create_crds()) break;
    co_await context_.env.clock->sleep_for(backoff.next());
  }
  if (co_await stop_requested()) co_return;
  client::run_reconciler(context_.env, *group, *this, crd_informers_);
  crd_informers_.start(*group);
}

Task<Result<Outcome>> HelmController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr chart = charts_.get(key).object();
  // k3s has this HelmChart by default, and its users configure their ingress this way.
  if (const ObjectPtr config = configs_.get(key).object();
      config && !chart && key == NamespacedName{"kube-system", "traefik"}) {
    event(*config, "Warning", "SettingsIgnored",
          "there is no HelmChart traefik, and the built-in ingress proxy does not read Traefik's "
          "values");
  }
  if (!chart || !unmanaged_reason(view_of(*chart)).empty()) co_return outcome;
  if (chart->deleting()) co_return co_await uninstall(chart);
  if (!view_of(*chart).has_finalizer(kFinalizer)) {
    SKIFF_CO_CHECK(co_await charts_.add_finalizer(Ptr<HelmChart>(chart), kFinalizer, &outcome));
    co_return outcome;
  }
  co_return co_await install(chart);
}

Task<Result<HelmSecrets>> HelmController::secrets_of(const api::Object* chart,
                                                     HelmChartConfig config) {
  HelmSecrets out;
  Budget bytes(kMaxSecretMebibytes << 20U);
  const std::vector<std::string> names = helm_watched_secrets(view_of(*chart), config);
  for (const std::string& name : names) {
    const auto secret = co_await context_.client->get(resources::kSecrets.at(chart->ns(), name));
    if (!secret && secret.error().code != Code::not_found) co_return secret.error();
    if (!secret) continue;
    if (!bytes.spend((*secret)->json().size())) {
      const std::string message =
          fmt::format("the Secrets in valuesSecrets exceed {} MiB together", kMaxSecretMebibytes);
      event(*chart, "Warning", "ValuesTooLarge", message);
      co_return invalid(message);
    }
    out.emplace_back(*secret);
  }
  co_return out;
}

Task<Result<ObjectPtr>> HelmController::with_static_content(ObjectPtr chart) {
  if (!is_static_chart(view_of(*chart))) co_return chart;
  auto read = [url = view_of(*chart).spec().chart(), directory = settings_.static_dir] {
    return read_static_chart(url, directory);
  };
  SKIFF_CO_TRY(const std::string content, co_await context_.env.blocking->run(std::move(read)));
  Value next = chart->root();
  api::edit<HelmChart>(next).spec().set_chart_content(content);
  co_return api::Object::make(next);
}

Task<Result<Outcome>> HelmController::install(ObjectPtr chart) {
  Outcome outcome;
  const Ptr<HelmChartConfig> config(configs_.get(chart->key()));
  const HelmChartConfig overrides = *config;
  SKIFF_CO_TRY(const HelmSecrets secrets, co_await secrets_of(chart.get(), overrides));
  const Result<ObjectPtr> resolved = co_await with_static_content(chart);
  if (!resolved) {
    event(*chart, "Warning", "ChartUnavailable", resolved.error().message);
    outcome.requeue_after = kMaxRetryDelay;
    co_return outcome;
  }
  HelmJobPlan plan = plan_install(**resolved, overrides, secrets, settings_);
  const NamespacedName job_key{chart->ns(), install_job_name(view_of(*chart))};
  Ptr<Job> job = jobs_.get(job_key);
  if (!job) {  // one without the label may have the name
    const Result<Ptr<Job>> live = co_await jobs_.uncached().get(job_key);
    if (!live && live.error().code != Code::not_found) co_return live.error();
    if (live) job = *live;
  }
  if (job && !belongs_to(*job.object(), *chart)) {
    event(*chart, "Warning", "JobConflict",
          "the Job " + job->name() + " does not belong to this HelmChart; delete or rename it");
    outcome.requeue_after = kMaxRetryDelay;
    co_return outcome;
  }
  if (job && (job->deleting() || !is_current(*job, plan))) co_return co_await remove_job(job);
  if (!job) {
    SKIFF_CO_TRY(const bool has_data, co_await may_hold_data(chart.get()));
    if (has_data && forbid_reinstall(plan)) {
      event(
          *chart, "Normal", "ReinstallDisabled",
          "The release may hold data, so if it fails, the upgrade is retried without a reinstall");
    }
    SKIFF_CO_CHECK(co_await create_job(chart, std::move(plan), &outcome));
    event(*chart, "Normal", "ApplyJob",
          "Applying HelmChart using Job " + chart->ns() + "/" + install_job_name(view_of(*chart)));
    if (!helm_is_privileged(view_of(*chart))) {
      event(*chart, "Normal", "NoDefaultPermissions",
            "Outside kube-system, the Job has only the permissions that you grant to "
            "ServiceAccount " +
                chart->ns() + ":" + helm_account_name(view_of(*chart)));
    }
  }
  auto status = helm_status(view_of(*chart), *job);
  if (api::has_true_condition(*status, "Failed") &&
      !api::is_condition_true(view_of(*chart), "Failed")) {
    event(*chart, "Warning", "JobFailed", api::find_condition(*status, "Failed").message());
  }
  SKIFF_CO_CHECK(co_await charts_.store_status(Ptr<HelmChart>(chart), std::move(status), &outcome));
  if (!secrets.empty() || *resolved != chart) outcome.requeue_after = kInputPollPeriod;
  co_return outcome;
}

Task<Result<void>> HelmController::create_job(ObjectPtr chart, HelmJobPlan plan, Outcome* outcome) {
  client::WriteOptions options;
  options.field_manager = kHelmController;
  options.force = true;
  for (Value& object : plan.dependencies) {
    const api::metav1::PartialObjectMetadata header(object);
    const auto& kind = header.kind();
    const Ref* collection = kind == "ServiceAccount" ? &resources::kServiceAccounts
                            : kind == "Secret"       ? &resources::kSecrets
                            : kind == "ConfigMap"    ? &resources::kConfigMaps
                                                     : &kBindings;
    const Ref at = collection->at(header.key());
    const auto present = co_await context_.client->get(at);
    if (!present && present.error().code != Code::not_found) co_return present.error();
    if (present && !belongs_to(**present, *chart)) {
      // An administrator may prepare the account and its permissions.
      if (collection == &resources::kServiceAccounts || collection == &kBindings) continue;
      const std::string message =
          "the " + kind + " " + at.name + " does not belong to this HelmChart; delete or rename it";
      event(*chart, "Warning", kind + "Conflict", message);
      co_return invalid(message);
    }
    SKIFF_CO_CHECK(
        co_await context_.client->patch(at, api::PatchType::apply, std::move(object), options));
  }
  SKIFF_CO_CHECK(co_await jobs_.create(std::move(plan.job), outcome));
  co_return Result<void>();
}

// helm keeps a Secret (or ConfigMap) for each revision of a release.
Task<Result<bool>> HelmController::has_release(const api::Object* chart) {
  const bool uses_config_maps = view_of(*chart).spec().driver() == "configmap";
  const Ref& collection = uses_config_maps ? resources::kConfigMaps : resources::kSecrets;
  const Ref at = collection.in(helm_target_namespace(view_of(*chart)));
  SKIFF_CO_TRY(const client::List found,
               co_await context_.client->list(
                   at, {.label_selector = "owner=helm,name=" + chart->name(), .limit = 1}));
  co_return !found.items.empty();
}

// Whether uninstalling the release could delete data that exists before the next Job runs.
Task<Result<bool>> HelmController::may_hold_data(const api::Object* chart) {
  if (view_of(*chart).spec().take_ownership()) co_return true;  // of objects that only Helm knows
  const std::string ns = helm_target_namespace(view_of(*chart));
  client::ListOptions of_helm;
  of_helm.label_selector = "app.kubernetes.io/managed-by=Helm";
  const Ref collections[] = {resources::kPersistentVolumeClaims, resources::kPersistentVolumes,
                             resources::kStatefulSets, resources::kNamespaces,
                             resources::kCustomResourceDefinitions};
  for (const Ref& collection : collections) {
    SKIFF_CO_TRY(const client::List list, co_await context_.client->list(collection, of_helm));
    for (const ObjectPtr& object : list.items) {
      const auto annotations = api::ObjectView(object->root()).annotations();
      if (annotations["meta.helm.sh/release-name"] == chart->name() &&
          annotations["meta.helm.sh/release-namespace"] == ns) {
        co_return true;
      }
    }
  }
  // Hooks, and the operators of its custom resources, create claims that Helm does not mark.
  client::ListOptions first;
  first.limit = 1;
  const Ref claims = resources::kPersistentVolumeClaims.in(ns);
  SKIFF_CO_TRY(const client::List found, co_await context_.client->list(claims, first));
  if (found.items.empty()) co_return false;
  co_return co_await has_release(chart);
}

Task<Result<Outcome>> HelmController::uninstall(ObjectPtr chart) {
  Outcome outcome;
  if (!view_of(*chart).has_finalizer(kFinalizer)) {
    co_return outcome;
  }
  const Ptr<Job> installing = jobs_.get(chart->ns(), install_job_name(view_of(*chart)));
  if (installing && belongs_to(*installing.object(), *chart)) {
    co_return co_await remove_job(installing);
  }
  const Ptr<Job> job = jobs_.get(chart->ns(), uninstall_job_name(view_of(*chart)));
  const bool done = api::is_condition_true(*job, "Complete");
  SKIFF_CO_TRY(const bool release_exists, co_await has_release(chart.get()));
  if (!release_exists && (done || !job)) co_return co_await clean_up(chart);
  if (done) {
    event(*chart, "Warning", "UninstallFailed",
          "The release still exists, and the uninstall will be retried; see the log of Job " +
              chart->ns() + "/" + job->name());
  }
  if (job) co_return outcome;
  HelmJobPlan plan = plan_uninstall(*chart, settings_);
  const Result<void> created = co_await create_job(chart, std::move(plan), &outcome);
  // Deleting the namespace also deletes the release's objects in it.
  if (!created && has_cause(created.error(), "NamespaceTerminating"))
    co_return co_await clean_up(chart);
  if (!created) co_return created.error();
  event(*chart, "Normal", "RemoveJob",
        "Uninstalling HelmChart using Job " + chart->ns() + "/" +
            uninstall_job_name(view_of(*chart)));
  co_return outcome;
}

Task<Result<Outcome>> HelmController::clean_up(ObjectPtr chart) {
  const HelmChart view = view_of(*chart);
  std::vector<Ref> refs;
  refs.push_back(resources::kJobs.at(chart->ns(), uninstall_job_name(view)));
  refs.push_back(resources::kServiceAccounts.at(chart->ns(), helm_account_name(view)));
  refs.push_back(kBindings.at("", helm_binding_name(view)));  // k3s creates one in any namespace
  client::DeleteOptions options;
  options.propagation_policy = "Background";
  for (const Ref& at : refs) {
    const auto present = co_await context_.client->get(at);
    if (!present && present.error().code != Code::not_found) co_return present.error();
    if (!present || !belongs_to(**present, *chart)) continue;
    options.uid = (*present)->uid();
    SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await context_.client->remove(at, options)));
  }
  Outcome outcome;
  SKIFF_CO_CHECK(co_await charts_.remove_finalizer(Ptr<HelmChart>(chart), kFinalizer, &outcome));
  co_return outcome;
}

Task<Result<Outcome>> HelmController::remove_job(Ptr<Job> job) {
  Outcome outcome;
  if (job->deleting()) co_return outcome;
  client::DeleteOptions options;
  options.propagation_policy = "Foreground";  // wait for its pod to terminate
  SKIFF_CO_CHECK(co_await jobs_.remove(job, &outcome, options));
  co_return outcome;
}

}  // namespace

std::unique_ptr<controllers::Controller> make_helm_controller(controllers::Context context,
                                                              HelmSettings settings) {
  return std::make_unique<HelmController>(context, std::move(settings));
}

}  // namespace skiff::helm

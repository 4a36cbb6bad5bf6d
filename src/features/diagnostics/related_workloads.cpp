#include "related_workloads.hpp"

#include "ingress_backends.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/policy.hpp"

namespace skiff::diagnostics {
namespace {

using api::metav1::PartialObjectMetadataList;

// Filters lists, which must be passed with owners before their dependents.
class RelatedObjects {
 public:
  explicit RelatedObjects(const Subject& subject) : uids_{api::ObjectView(subject.object).uid()} {}

  // Keeps the subject, the dependents of what has been kept, and the items for which `also` holds.
  template <class T, class Predicate>
  api::Value keep(const api::Value& list, Predicate also) {
    if (list.is_null()) return list;
    api::Value out;
    const auto items = api::edit<PartialObjectMetadataList>(out).items();
    items.reset();
    for (const auto object : PartialObjectMetadataList(list).items()) {
      const T item(object.json());
      const bool owned = std::ranges::any_of(item.metadata().owner_references(), [&](auto owner) {
        return uids_.contains(owner.uid());
      });
      if (!owned && !uids_.contains(item.uid()) && !also(item)) continue;
      uids_.insert(item.uid());
      items.add(object);
    }
    return out;
  }
  api::Value keep(const api::Value& list) {
    return keep<api::metav1::PartialObjectMetadata>(list, [](auto) { return false; });
  }

  // The failures of a Job no longer matter once it, or a later Job of its owner, has completed.
  void drop_outdated_jobs(api::Value& jobs) {
    if (jobs.is_null()) return;
    std::string last_success;
    for (const auto job : api::batchv1::JobList(jobs).items()) {
      if (!api::is_condition_true(job, "Complete")) continue;
      last_success = std::max<std::string>(last_success, job.metadata().creation_timestamp());
    }
    api::edit<api::batchv1::JobList>(jobs).items().erase_if([&](api::batchv1::Job job) {
      const bool superseded = api::controller_of(job).kind() == "CronJob" &&
                              job.metadata().creation_timestamp() < last_success;
      if (!superseded && !api::is_condition_true(job, "Complete")) return false;
      uids_.erase(job.uid());
      return true;
    });
  }

 private:
  std::set<std::string> uids_;
};

}  // namespace

bool selects_pod(api::corev1::Service service, api::corev1::Pod pod) {
  if (service.ns() != pod.ns()) return false;
  const auto selector = api::LabelSelector::from_map(service.spec().selector().json());
  return !selector.empty() && selector.matches(pod.labels().json());
}

std::set<api::NamespacedName> webhook_services(const api::Resource& resource,
                                               const api::Value& object) {
  std::set<api::NamespacedName> out;
  const auto add = [&]<class T>(T configuration) {
    if (!resource.is(T::kResource.group, T::kResource.resource)) return;
    for (const auto webhook : configuration.webhooks()) {
      const auto service = webhook.client_config().service();
      if (service.is_set()) out.insert({service.namespace_(), service.name()});
    }
  };
  add(api::admissionregistrationv1::ValidatingWebhookConfiguration(object));
  add(api::admissionregistrationv1::MutatingWebhookConfiguration(object));
  return out;
}

Workloads related_workloads(const Subject& subject, const Workloads& all,
                            const api::Value& deployments) {
  namespace corev1 = api::corev1;
  if (subject.resource->is("", "namespaces")) return all;
  RelatedObjects related(subject);
  Workloads out{.events = all.events, .now = all.now, .unreadable = all.unreadable};
  out.pulls = all.pulls;
  out.ingresses = related.keep(all.ingresses);
  auto called = webhook_services(*subject.resource, subject.object);
  if (subject.resource->group == kGatewayGroup &&
      subject.object["kind"].as_string().ends_with("Route"))
    out.routes.member("items").push_back(subject.object);
  for (const EntryPoint& entry : entry_points(out)) {
    for (const ServiceBackend& backend : entry.backends) called.insert(backend.service);
  }
  out.endpoint_slices = all.endpoint_slices;
  out.services = related.keep<corev1::Service>(
      all.services, [&](corev1::Service service) { return called.contains(service.key()); });
  related.keep(deployments);
  out.replica_sets = related.keep(all.replica_sets);
  out.stateful_sets = related.keep(all.stateful_sets);
  out.daemon_sets = related.keep(all.daemon_sets);
  out.jobs = related.keep(all.jobs);
  related.drop_outdated_jobs(out.jobs);
  const api::Value none;
  const bool is_budget = subject.resource->is("policy", "poddisruptionbudgets");
  const auto budget_selector =
      api::LabelSelector::from(api::policyv1::PodDisruptionBudget(is_budget ? subject.object : none)
                                   .spec()
                                   .selector()
                                   .json());
  out.pods = related.keep<corev1::Pod>(all.pods, [&](corev1::Pod pod) {
    if (budget_selector && budget_selector->matches(pod.labels().json())) return true;
    return std::ranges::any_of(corev1::ServiceList(out.services).items(),
                               [&](corev1::Service service) { return selects_pod(service, pod); });
  });
  std::set<api::NamespacedName> mounted;
  for (const auto pod : corev1::PodList(out.pods).items()) {
    for (const auto volume : pod.spec().volumes()) {
      mounted.insert({pod.ns(), volume.persistent_volume_claim().claim_name()});
    }
  }
  out.claims = related.keep<corev1::PersistentVolumeClaim>(
      all.claims, [&](api::ObjectView claim) { return mounted.contains(claim.key()); });
  return out;
}

}  // namespace skiff::diagnostics

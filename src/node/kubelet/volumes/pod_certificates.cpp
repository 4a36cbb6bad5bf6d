#include "volumes/pod_certificates.hpp"

#include <set>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {
namespace {

using api::certificatesv1::ClusterTrustBundle;
using api::certificatesv1::PodCertificateRequest;

// An unanswered or refused request is replaced after this time.
constexpr Duration kCertificateRequestLifetime = 10min;
// Timers stop during a suspend, so the wall-clock time of a renewal is checked this often.
constexpr Duration kRenewalCheckPeriod = 1min;

}  // namespace

Task<Result<std::string>> read_trust_bundles(ObjectCache* objects, PodPtr pod,
                                             corev1::ClusterTrustBundleProjection source) {
  SKIFF_CO_TRY(const api::LabelSelector selector,
               api::LabelSelector::from(source.label_selector().json()));
  const client::Ref all_bundles = client::ref_of<ClusterTrustBundle>();
  objects->use(pod->uid(), all_bundles);
  SKIFF_CO_TRY(const std::vector<ObjectPtr> bundles, co_await objects->list(all_bundles));
  std::set<std::string> anchors;
  for (const ObjectPtr& object : bundles) {
    const ClusterTrustBundle bundle(object->root());
    const bool selected = source.has_name() ? bundle.name() == source.name()
                                            : bundle.spec().signer_name() == source.signer_name() &&
                                                  selector.matches(bundle.labels().json());
    if (!selected) continue;
    SKIFF_CO_TRY(const auto certificates,
                 pki::Certificate::all_from_pem(bundle.spec().trust_bundle()));
    for (const pki::Certificate& certificate : certificates) anchors.insert(certificate.to_pem());
  }
  if (anchors.empty() && !source.optional()) {
    const std::string wanted = source.has_name()
                                   ? "the name " + source.name()
                                   : "the signer " + source.signer_name() + " and matching labels";
    co_return Error{Code::not_found, "no ClusterTrustBundle has " + wanted};
  }
  std::string out;
  for (const std::string& pem : anchors) out += pem;
  co_return out;
}

Task<Result<pki::KeyPair>> PodCertificates::get(PodPtr pod, std::string volume,
                                                corev1::PodCertificateProjection source) {
  // The paths of a volume are unique.
  const std::string key = volume + "//" + source.credential_bundle_path() + "//" +
                          source.key_path() + "//" + source.certificate_chain_path();
  Credential credential = pods_[pod->uid()][key];
  Result<void> outcome;
  if (!credential.issued || credential.renew_at <= env_.clock->wall())
    outcome = co_await advance(pod, source, &credential);
  const int polls = credential.request ? credential.request->polls : 5;
  const Duration pause = outcome ? std::clamp<Duration>(credential.renew_at - env_.clock->wall(),
                                                        1s, kRenewalCheckPeriod)
                                 : Backoff(1s, 32s).after(polls);
  credential.next_check = env_.clock->now() + pause;
  pods_[pod->uid()][key] = credential;
  if (!credential.issued) co_return outcome.error();
  // The old certificate stays, so that the volume's other sources are still updated.
  if (!outcome && polls >= 5) {
    log::warn("kubelet", "failed to renew a pod certificate",
              {{"pod", pod->key().to_string()}, {"error", outcome.error()}});
  }
  co_return *credential.issued;
}

Task<Result<void>> PodCertificates::advance(PodPtr pod, corev1::PodCertificateProjection source,
                                            Credential* credential) {
  if (credential->request && credential->request->abandon_at <= env_.clock->now()) {
    credential->request.reset();
    credential->denial.reset();
  }
  if (credential->denial) co_return *credential->denial;
  if (!credential->request) {
    SKIFF_CO_TRY(credential->request, co_await create_request(pod, source));
    co_await env_.clock->sleep_for(200ms);  // most signers answer at once
  }
  co_return co_await poll(pod->ns(), credential);
}

// An RSA key can take seconds, so keys are made one at a time, and not on the shared threads. Only
// one task of each namespace waits for `generating_`, which makes the namespaces take turns.
Task<Result<pki::StubRequest>> PodCertificates::generate_key(std::string ns, std::string type) {
  const KeyedMutex::Lock turn = co_await namespace_turns_.lock(ns);
  const Mutex::Lock lock = co_await generating_.lock();
  BlockingPool thread(IsolatedCalls(env_).is_inline() ? 0 : 1);
  co_return co_await thread.run([&type] { return pki::make_stub_request(type); });
}

Task<Result<PodCertificates::Request>> PodCertificates::create_request(
    PodPtr pod, corev1::PodCertificateProjection source) {
  const corev1::PodSpec pod_spec = pod->spec();
  SKIFF_CO_TRY(const ObjectPtr account, co_await client_.get(client::resources::kServiceAccounts.at(
                                            pod->ns(), pod_spec.service_account_name())));
  SKIFF_CO_TRY(const ObjectPtr node,
               co_await client_.get(client::resources::kNodes.at("", pod_spec.node_name())));
  SKIFF_CO_TRY(pki::StubRequest stub, co_await generate_key(pod->ns(), source.key_type()));

  api::Document<PodCertificateRequest> request;
  const auto metadata = request.edit().metadata();
  metadata.set_generate_name("req-");
  metadata.owner_references()
      .add()
      .set_api_version("v1")
      .set_kind("Pod")
      .set_name(pod->name())
      .set_uid(pod->uid());
  const auto spec = request.edit().spec();
  spec.set_signer_name(source.signer_name())
      .set_pod_name(pod->name())
      .set_pod_uid(pod->uid())
      .set_service_account_name(account->name())
      .set_service_account_uid(account->uid())
      .set_node_name(node->name())
      .set_node_uid(node->uid())
      .set_stub_pkcs10_request(base64_encode(stub.der));
  if (source.has_max_expiration_seconds())
    spec.set_max_expiration_seconds(source.max_expiration_seconds());
  if (!source.user_annotations().empty())
    spec.set_unverified_user_annotations(source.user_annotations());
  SKIFF_CO_TRY(const ObjectPtr created,
               co_await client_.create(client::ref_of<PodCertificateRequest>().in(pod->ns()),
                                       std::move(request).release()));
  co_return Request{created->name(), std::move(stub.key_pem),
                    env_.clock->now() + kCertificateRequestLifetime, 0};
}

Task<Result<void>> PodCertificates::poll(std::string ns, Credential* credential) {
  ++credential->request->polls;
  const std::string name = credential->request->name;
  const Result<ObjectPtr> object =
      co_await client_.get(client::ref_of<PodCertificateRequest>().at(ns, name));
  if (!object) {
    if (object.error().code == Code::not_found) credential->request.reset();
    co_return object.error();
  }
  const PodCertificateRequest request((*object)->root());
  const auto status = request.status();
  const std::string subject = "PodCertificateRequest " + name;
  if (status.conditions().empty()) {
    co_return invalid(subject + " is waiting for the signer " + request.spec().signer_name());
  }
  if (!api::has_true_condition(status, "Issued")) {
    const auto answer = status.conditions()[0];
    credential->denial =
        invalid(subject + ": " + answer.type() + ", " + answer.reason() + ": " + answer.message());
    co_return *credential->denial;
  }
  SKIFF_CO_TRY(credential->renew_at, parse_time(status.begin_refresh_at()));
  // A node whose clock is ahead must not request certificates without pause.
  credential->renew_at = std::max<WallTime>(credential->renew_at, env_.clock->wall() + 1min);
  credential->issued = pki::KeyPair{status.certificate_chain(), credential->request->key_pem};
  credential->request.reset();
  co_return Result<void>();
}

TimePoint PodCertificates::next_check(const std::string& uid) const {
  TimePoint soonest = TimePoint::max();
  const auto pod = pods_.find(uid);
  if (pod == pods_.end()) return soonest;
  for (const auto& [key, credential] : pod->second)
    soonest = std::min(soonest, credential.next_check);
  return soonest;
}

}  // namespace skiff::kubelet

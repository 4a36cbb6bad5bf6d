#include "auth/pod_certificates.hpp"

#include "objects.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/feature_gates.hpp"

namespace skiff::controllers {
namespace {

using api::certificatesv1::ClusterTrustBundle;
using api::certificatesv1::PodCertificateRequest;

constexpr std::string_view kServingSigner = "kubernetes.io/kube-apiserver-serving";
constexpr std::chrono::minutes kPodCertificateRequestTtl{15};

class TrustBundlePublisher final : public LoopController {
 public:
  TrustBundlePublisher(Context context, std::string ca_pem)
      : LoopController(context),
        ca_pem_(std::move(ca_pem)),
        key_{"", "kubernetes.io:kube-apiserver-serving:" + pki::sha256_hex(ca_pem_).substr(0, 24)},
        bundles_(resource<ClusterTrustBundle>()) {}

  std::string_view name() const override { return "clustertrustbundle-publisher"; }

  void watch(WorkQueue& queue) override {
    queue.add(key_);
    bundles_.add_handler([this, &queue](const auto& previous, const auto& current) {
      if ((current ? current : previous)->spec().signer_name() == kServingSigner) queue.add(key_);
    });
  }

  // The new bundle comes first, so that pods always have one.
  Task<Result<Outcome>> reconcile(NamespacedName) override {
    Outcome outcome;
    const auto existing = bundles_.get(key_);
    if (existing->spec().trust_bundle() != ca_pem_) {
      Document<ClusterTrustBundle> bundle;
      if (existing) bundle = Document(*existing);
      bundle.edit().metadata().set_name(key_.name);
      bundle.edit().spec().set_signer_name(kServingSigner).set_trust_bundle(ca_pem_);
      auto writing = existing ? bundles_.update(std::move(bundle), &outcome)
                              : bundles_.create(std::move(bundle), &outcome);
      SKIFF_CO_CHECK(co_await std::move(writing));
    }
    const auto all = bundles_.list();
    for (const auto& other : all) {
      if (other->spec().signer_name() != kServingSigner || other->name() == key_.name) continue;
      SKIFF_CO_CHECK(co_await bundles_.remove(other, &outcome));
    }
    co_return outcome;
  }

 private:
  std::string ca_pem_;
  NamespacedName key_;
  CachedResource<ClusterTrustBundle> bundles_;
};

class PodCertificateCleaner final : public LoopController {
 public:
  explicit PodCertificateCleaner(Context context)
      : LoopController(context), requests_(resource<PodCertificateRequest>()) {}

  std::string_view name() const override { return "podcertificaterequest-cleaner"; }

  void watch(WorkQueue& queue) override {
    requests_.add_handler([&queue](const auto& previous, const auto& current) {
      if (previous->uid() != current->uid() && current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto request = requests_.get(key);
    if (!request || request->deleting()) co_return outcome;
    if (const WallTime end = created_at(*request) + kPodCertificateRequestTtl; now() < end) {
      outcome.requeue_after = end - now();
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await requests_.remove(request, &outcome));
    co_return outcome;
  }

 private:
  CachedResource<PodCertificateRequest> requests_;
};

}  // namespace

std::unique_ptr<Controller> make_trust_bundle_publisher(Context context, const Options& options) {
  if (options.ca_pem.empty() || !api::feature_enabled("ClusterTrustBundle")) return nullptr;
  return std::make_unique<TrustBundlePublisher>(context, options.ca_pem);
}

std::unique_ptr<Controller> make_pod_certificate_cleaner(Context context, const Options&) {
  if (!api::feature_enabled("PodCertificateRequest")) return nullptr;
  return std::make_unique<PodCertificateCleaner>(context);
}

}  // namespace skiff::controllers

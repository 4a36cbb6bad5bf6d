// Publishes the API server's CA for the signer kubernetes.io/kube-apiserver-serving (KEP-3257).
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/certificates.hpp"
#include "skiff/api/feature_gates.hpp"

namespace skiff::controllers {
namespace {

using api::certificatesv1::ClusterTrustBundle;

constexpr std::string_view kServingSigner = "kubernetes.io/kube-apiserver-serving";

class TrustBundlePublisher final : public LoopController {
 public:
  TrustBundlePublisher(Context context, std::string ca_pem)
      : LoopController(context, "clustertrustbundle-publisher"),
        ca_pem_(std::move(ca_pem)),
        key_{"", "kubernetes.io:kube-apiserver-serving:" + pki::sha256_hex(ca_pem_).substr(0, 24)} {
    enqueue(key_);
    watches<ClusterTrustBundle>([this](auto bundle) {
      return bundle.spec().signer_name() == kServingSigner ? key_ : NamespacedName();
    });
  }

  // The new bundle comes first, so that pods always have one.
  Task<Result<Outcome>> reconcile(NamespacedName) override {
    Outcome outcome;
    const auto existing = bundles_.get(key_);
    if (existing->spec().trust_bundle() != ca_pem_) {
      Document bundle = copy_or_new(existing);
      bundle.edit().metadata().set_name(key_.name);
      bundle.edit().spec().set_signer_name(kServingSigner).set_trust_bundle(ca_pem_);
      SKIFF_CO_CHECK(
          co_await create_or_update(bundles_, existing != nullptr, std::move(bundle), &outcome));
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
  CachedResource<ClusterTrustBundle> bundles_ = resource<ClusterTrustBundle>();
};

}  // namespace

std::unique_ptr<Controller> make_trust_bundle_publisher(Context context, const Options& options) {
  if (options.ca_pem.empty() || !api::feature_enabled("ClusterTrustBundle")) return nullptr;
  return std::make_unique<TrustBundlePublisher>(context, options.ca_pem);
}

}  // namespace skiff::controllers

// The CertificateSigningRequest (CSR) approver and signer: approves the requests of nodes and of
// those who may add nodes, and signs approved requests with the cluster CA.
#include "auth/certificate_plan.hpp"
#include "controller.hpp"
#include "skiff/api/editors/authorization.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::controllers {
namespace {

Result<pki::SigningRequest> parse_request(Csr request) {
  SKIFF_TRY(const std::string pem, base64_decode(request.spec().request()));
  return pki::SigningRequest::from_pem(pem);
}

class CsrApprover final : public LoopController {
 public:
  explicit CsrApprover(Context context) : LoopController(context, "csrapproving") {
    reconciles<Csr>(when::matches([](Csr request) { return is_pending(request); }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<Csr> request = requests_.get(key);
    if (!request || !is_pending(*request)) co_return outcome;
    const auto parsed = parse_request(*request);
    if (!parsed) co_return outcome;
    const auto taken = [&](const std::string& address) {
      return belongs_to_others(address, parsed->subject.common_name);
    };
    if (is_own_serving_request(*request, *parsed, taken)) {
      co_return co_await approve(request,
                                 "serving certificate for the node's own name and addresses");
    }
    for (const std::string& subresource : approving_subresources(*request, *parsed)) {
      SKIFF_CO_TRY(const bool allowed, co_await may_create(request, subresource));
      if (allowed) {
        co_return co_await approve(request,
                                   "node client certificate by the permission " + subresource);
      }
      // The permission may still be granted. The interval doubles.
      const Duration age = std::chrono::abs(now() - created_at(*request));
      outcome.requeue_after = std::clamp<Duration>(age, 200ms, 1000s);
    }
    co_return outcome;
  }

 private:
  Task<Result<bool>> may_create(Ptr<Csr> request, std::string subresource) {
    using api::authorizationv1::SubjectAccessReview;
    const auto requester = request->spec();
    Document<SubjectAccessReview> review;
    review.edit()
        .spec()
        .set_user(requester.username())
        .set_uid(requester.uid())
        .set_groups(requester.groups())
        .set_extra(requester.extra())
        .resource_attributes()
        .set_verb("create")
        .set_group("certificates.k8s.io")
        .set_version("*")
        .set_resource("certificatesigningrequests")
        .set_subresource(subresource);
    const client::Resource<SubjectAccessReview> reviews(*context_.client);
    SKIFF_CO_TRY(const auto response, co_await reviews.create(std::move(review)));
    co_return response->status().allowed();
  }

  Task<Result<Outcome>> approve(Ptr<Csr> request, std::string what) {
    Outcome outcome;
    Document next(*request);
    const std::string message = "Auto-approved " + what;
    set_condition(next.edit().status(), {"Approved", "True", "AutoApproved", message}, now());
    SKIFF_CO_CHECK(co_await requests_.update(std::move(next), &outcome, "approval"));
    co_return outcome;
  }

  bool belongs_to_others(const std::string& address, const std::string& node_user) const {
    for (const auto node : nodes_.all()) {
      if (node_user == "system:node:" + node->name()) continue;
      for (const corev1::NodeAddress a : node->status().addresses()) {
        if (a.address() == address) return true;
      }
    }
    return std::ranges::any_of(services_.all(), [&](const auto& service) {
      return service->spec().cluster_ips().contains(address);
    });
  }

  CachedResource<Csr> requests_ = resource<Csr>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Service> services_ = resource<corev1::Service>();
};

class CsrSigner final : public LoopController {
 public:
  CsrSigner(Context context, pki::CertificateAuthority authority)
      : LoopController(context, "csrsigning"), authority_(std::move(authority)) {
    reconciles<Csr>(when::matches([](Csr request) { return awaits_signature(request); }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<Csr> request = requests_.get(key);
    if (!request || !awaits_signature(*request)) co_return outcome;
    Document next(*request);
    const auto signed_pem = sign(*request);
    if (signed_pem) {
      next.edit().status().set_certificate(base64_encode(*signed_pem));
    } else if (signed_pem.error().code == Code::not_found) {
      co_return outcome;  // another signer's
    } else {
      set_condition(next.edit().status(),
                    {"Failed", "True", "SignerValidationFailure", signed_pem.error().message},
                    now());
    }
    SKIFF_CO_CHECK(co_await requests_.update(std::move(next), &outcome, "status"));
    co_return outcome;
  }

 private:
  Result<std::string> sign(Csr request) const {
    SKIFF_TRY(const pki::SigningRequest parsed, parse_request(request));
    SKIFF_TRY(const pki::LeafOptions leaf, leaf_options_for(request, parsed));
    SKIFF_TRY(const auto key, pki::PublicKey::from_pem(parsed.public_key_pem));
    return authority_.sign(*context_.env.clock, *context_.env.random, key, leaf);
  }

  pki::CertificateAuthority authority_;
  CachedResource<Csr> requests_ = resource<Csr>();
};

}  // namespace

std::unique_ptr<Controller> make_certificate_approver(Context context, const Options&) {
  return std::make_unique<CsrApprover>(context);
}

std::unique_ptr<Controller> make_certificate_signer(Context context, const Options& options) {
  if (!options.authority) return nullptr;
  return std::make_unique<CsrSigner>(context, *options.authority);
}

}  // namespace skiff::controllers

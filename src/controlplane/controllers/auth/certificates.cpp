// The CertificateSigningRequest (CSR) approver and signer: approves node bootstrap and renewal
// requests, and signs approved requests with the cluster CA.
#include "auth/certificate_plan.hpp"
#include "controller.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::controllers {
namespace {

Result<pki::SigningRequest> parse_request(Csr request) {
  SKIFF_TRY(const std::string pem, base64_decode(request.spec().request()));
  return pki::SigningRequest::from_pem(pem);
}

// Base for controllers that process CSRs in one state and update one subresource.
class CsrController : public LoopController {
 public:
  CsrController(Context context, const char* name, const char* subresource)
      : LoopController(context, name), subresource_(subresource) {
    reconciles<Csr>(when::matches([this](Csr request) { return needs_update(request); }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto request = requests_.get(key);
    if (!request || !needs_update(*request)) co_return outcome;
    Document next(*request);
    if (!update_status(*request, next.edit().status())) co_return outcome;
    SKIFF_CO_CHECK(co_await requests_.update(std::move(next), &outcome, subresource_));
    co_return outcome;
  }

 protected:
  using StatusEditor = Editor<api::certificatesv1::CertificateSigningRequestStatus>;
  virtual bool needs_update(Csr request) const = 0;
  // Returns true if it has changed `status`.
  virtual bool update_status(Csr request, StatusEditor status) = 0;

 private:
  const char* subresource_;
  CachedResource<Csr> requests_ = resource<Csr>();
};

class CsrApprover final : public CsrController {
 public:
  explicit CsrApprover(Context context) : CsrController(context, "csrapproving", "approval") {}

 protected:
  bool needs_update(Csr request) const override { return is_pending(request); }

  bool update_status(Csr request, StatusEditor status) override {
    const auto parsed = parse_request(request);
    if (!parsed) return false;
    const auto message = approval_message(request, *parsed, [&](const std::string& address) {
      return belongs_to_others(address, parsed->subject.common_name);
    });
    if (!message) return false;
    set_condition(status, {"Approved", "True", "AutoApproved", *message}, now());
    return true;
  }

 private:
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

  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<corev1::Service> services_ = resource<corev1::Service>();
};

class CsrSigner final : public CsrController {
 public:
  CsrSigner(Context context, pki::CertificateAuthority authority)
      : CsrController(context, "csrsigning", "status"), authority_(std::move(authority)) {}

 protected:
  bool needs_update(Csr request) const override { return awaits_signature(request); }

  bool update_status(Csr request, StatusEditor status) override {
    const auto signed_pem = sign(request);
    if (signed_pem) {
      status.set_certificate(base64_encode(*signed_pem));
      return true;
    }
    if (signed_pem.error().code == Code::not_found) return false;  // another signer's
    set_condition(status, {"Failed", "True", "SignerValidationFailure", signed_pem.error().message},
                  now());
    return true;
  }

 private:
  Result<std::string> sign(Csr request) const {
    SKIFF_TRY(const pki::SigningRequest parsed, parse_request(request));
    SKIFF_TRY(const pki::LeafOptions leaf, leaf_options_for(request, parsed));
    SKIFF_TRY(const auto key, pki::PublicKey::from_pem(parsed.public_key_pem));
    return authority_.sign(*context_.env.clock, *context_.env.random, key, leaf);
  }

  pki::CertificateAuthority authority_;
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

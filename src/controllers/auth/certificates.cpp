// The CertificateSigningRequest (CSR) approver and signer: approves node bootstrap and renewal
// requests, and signs approved requests with the cluster CA.
#include "auth/certificate_plan.hpp"
#include "controller.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::controllers {
namespace {

Result<pki::SigningRequest> wanted_by(const api::Object& request) {
  SKIFF_TRY(const std::string pem, base64_decode(request["spec"]["request"].as_string()));
  return pki::SigningRequest::from_pem(pem);
}

// Base for controllers that process CSRs in one state and update one subresource.
class CsrController : public LoopController {
 public:
  explicit CsrController(Context context)
      : LoopController(context), requests_(informer(kSigningRequests)) {}

  void watch(WorkQueue& queue) override {
    requests_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current && concerns(current->root())) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr request = requests_.get(key);
    if (!request || !concerns(request->root())) co_return outcome;
    Value status = (*request)["status"];
    const char* subresource = decide(*request, status);
    if (subresource == nullptr) co_return outcome;
    Value next = request->root();
    next.set("status", std::move(status));
    Ref at = kSigningRequests.at(key).sub(subresource);
    SKIFF_CO_TRY(const ObjectPtr written, co_await update(std::move(at), std::move(next)));
    outcome.wrote(requests_, *written);
    co_return outcome;
  }

 protected:
  virtual bool concerns(const Value& request) const = 0;
  // Changes `status`, and names the subresource that takes it; null: nothing to do.
  virtual const char* decide(const api::Object& request, Value& status) = 0;

  Informer& requests_;
};

class CsrApprover final : public CsrController {
 public:
  explicit CsrApprover(Context context)
      : CsrController(context),
        nodes_(informer(resources::kNodes)),
        services_(informer(resources::kServices)) {}

  std::string_view name() const override { return "csrapproving"; }

 protected:
  bool concerns(const Value& request) const override { return undecided(request); }

  const char* decide(const api::Object& request, Value& status) override {
    const auto desired = wanted_by(request);
    if (!desired) return nullptr;
    const auto reason = approval(request.root(), *desired, [&](const std::string& address) {
      return belongs_to_others(address, desired->subject.common_name);
    });
    if (!reason) return nullptr;
    set_condition(status, make_condition("Approved", "True", "AutoApproved", *reason, now()));
    return "approval";
  }

 private:
  bool belongs_to_others(const std::string& address, const std::string& node_user) const {
    for (const auto& [key, node] : nodes_.all()) {
      if (node_user == "system:node:" + key.name) continue;
      for (const Value& a : (*node)["status"]["addresses"].items()) {
        if (a["address"].as_string() == address) return true;
      }
    }
    for (const auto& [key, service] : services_.all()) {
      for (const Value& ip : (*service)["spec"]["clusterIPs"].items()) {
        if (ip.as_string() == address) return true;
      }
    }
    return false;
  }

  Informer& nodes_;
  Informer& services_;
};

class CsrSigner final : public CsrController {
 public:
  CsrSigner(Context context, pki::CertificateAuthority authority)
      : CsrController(context), authority_(std::move(authority)) {}

  std::string_view name() const override { return "csrsigning"; }

 protected:
  bool concerns(const Value& request) const override { return awaits_signature(request); }

  const char* decide(const api::Object& request, Value& status) override {
    const auto signed_pem = sign(request);
    if (signed_pem) {
      status.set("certificate", base64_encode(*signed_pem));
      return "status";
    }
    if (signed_pem.error().code == Code::not_found) return nullptr;  // another signer's
    set_condition(status, make_condition("Failed", "True", "SignerValidationFailure",
                                         signed_pem.error().message, now()));
    return "status";
  }

 private:
  Result<std::string> sign(const api::Object& request) const {
    SKIFF_TRY(const pki::SigningRequest desired, wanted_by(request));
    SKIFF_TRY(const pki::LeafOptions leaf, certificate_for(request.root(), desired));
    SKIFF_TRY(const auto key, pki::PublicKey::from_pem(desired.public_key_pem));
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

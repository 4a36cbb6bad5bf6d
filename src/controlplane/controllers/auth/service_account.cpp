// The ServiceAccount controller and root CA publisher. Every namespace gets the ServiceAccount
// "default", and the ConfigMap kube-root-ca.crt with the CA bundle that pods verify the API server
// with.
#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kConfigMap = "kube-root-ca.crt";
constexpr const char* kCaKey = "ca.crt";
constexpr const char* kCaDescription = "kubernetes.io/description";

// Races that a later cache update resolves, and terminating namespaces.
bool is_expected(const Error& error) {
  return error.code == Code::already_exists || error.code == Code::not_found ||
         namespace_terminating(error);
}

// Keeps one object of a fixed name in every namespace that is not being deleted.
template <class T>
class PerNamespace : public LoopController {
 public:
  PerNamespace(Context context, const char* name, const char* object_name)
      : LoopController(context, name), object_name_(object_name) {
    watches(objects_, [](T object) { return NamespacedName{"", object.ns()}; });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto ns = namespaces_.get(key);
    if (!ns || ns->deleting()) co_return outcome;
    const Ptr<T> present = objects_.get(key.name, object_name_);
    if (present && is_up_to_date(*present)) co_return outcome;
    Document<T> desired = copy_or_new(present);
    desired.edit().metadata().set_name(object_name_).set_namespace(key.name);
    set_content(desired.edit());
    const auto written =
        co_await create_or_update(objects_, present != nullptr, std::move(desired), &outcome);
    if (!written && !is_expected(written.error())) co_return written.error();
    co_return outcome;
  }

 private:
  virtual bool is_up_to_date(T) const { return true; }
  virtual void set_content(Editor<T>) const {}

  std::string object_name_;
  CachedResource<corev1::Namespace> namespaces_ = reconciles<corev1::Namespace>();
  CachedResource<T> objects_ = resource<T>("", "metadata.name=" + object_name_);
};

class RootCaController final : public PerNamespace<corev1::ConfigMap> {
 public:
  RootCaController(Context context, std::string ca_pem)
      : PerNamespace(context, "root-ca-certificate-publisher", kConfigMap),
        ca_pem_(std::move(ca_pem)) {}

 private:
  bool is_up_to_date(corev1::ConfigMap map) const override {
    return map.data().size() == 1 && map.data()[kCaKey] == ca_pem_ &&
           !map.annotations()[kCaDescription].empty();
  }
  void set_content(Editor<corev1::ConfigMap> map) const override {
    map.metadata().annotations().set(
        kCaDescription, "The CA certificates that pods verify the API server's certificate with.");
    map.clear_data();
    map.data().set(kCaKey, ca_pem_);
  }

  std::string ca_pem_;
};

}  // namespace

std::unique_ptr<Controller> make_service_account(Context context, const Options&) {
  return std::make_unique<PerNamespace<corev1::ServiceAccount>>(context, "serviceaccount",
                                                                "default");
}

std::unique_ptr<Controller> make_root_ca_publisher(Context context, const Options& options) {
  if (options.ca_pem.empty()) return nullptr;
  return std::make_unique<RootCaController>(context, options.ca_pem);
}

}  // namespace skiff::controllers

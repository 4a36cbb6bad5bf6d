#include "server/gateway_crds.hpp"

#include "skiff/api/yaml_v3.hpp"

namespace skiff::ingress {

std::vector<Document<Crd>> gateway_crds() {
  // The files form one document, so that they share anchors.
  std::string text;
  for (const std::string_view file : gateway_crd_files()) text += file;
  const Result<api::Value> all = api::parse_yaml_v3(text, nullptr);
  SKIFF_ENSURE(all.has_value(), "invalid built-in CRD");
  std::vector<Document<Crd>> out;
  for (const Crd crd : ListView<Crd>(*all)) {
    if (crd.spec().is_set()) out.emplace_back(crd);
  }
  return out;
}

// Upstream's CRDs name a pull request in this annotation, and the built-in ones the repository.
bool is_builtin_gateway_crd(const api::Value& crd) {
  return api::ObjectView(crd).annotations()["api-approved.kubernetes.io"] ==
         "https://github.com/kubernetes-sigs/gateway-api";
}

}  // namespace skiff::ingress

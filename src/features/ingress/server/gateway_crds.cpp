#include "server/gateway_crds.hpp"

#include "server/gateway_crd_files.hpp"

namespace skiff::ingress {

std::vector<Document<Crd>> gateway_crds() {
  // The files form one document, so that they share anchors.
  std::string text;
  for (const std::string_view file : gateway_crd_files()) text += file;
  const Result<api::Value> all = api::parse_yaml(text);
  SKIFF_ENSURE(all.has_value(), "invalid built-in CRD");
  std::vector<Document<Crd>> out;
  for (const Crd crd : ListView<Crd>(*all)) {
    if (crd.spec().is_set()) out.emplace_back(crd);
  }
  return out;
}

}  // namespace skiff::ingress

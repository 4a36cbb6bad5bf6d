#include "server/gateway_crds.hpp"

#include "server/gateway_crd_files.hpp"

namespace skiff::ingress {

std::vector<Document<Crd>> gateway_crds() {
  std::vector<Document<Crd>> out;
  for (const std::string_view text : gateway_crd_files()) {
    Result<api::Value> crd = api::parse_yaml(text);
    SKIFF_ENSURE(crd.has_value(), "invalid built-in CRD");
    out.emplace_back(std::move(*crd));
  }
  return out;
}

}  // namespace skiff::ingress

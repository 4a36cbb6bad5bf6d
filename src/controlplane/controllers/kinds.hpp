// Maps a kind, built in or from a CRD, to its resource. Used for references
// with an apiVersion and a kind, such as an HPA's scaleTargetRef.
#pragma once

#include "custom_resources.hpp"

namespace skiff::controllers {

class RestMapper {
 public:
  // The informer must outlive this, and must not have been started yet.
  explicit RestMapper(client::TypedInformer<Crd> definitions);

  // The result has no namespace or name. Fails with not_found if the kind is not served.
  Result<Ref> find(const std::string& api_version, const std::string& kind) const;

 private:
  client::TypedInformer<Crd> definitions_;
};

}  // namespace skiff::controllers

// Maps a kind, built in or from a CRD, to its resource (upstream: RESTMapper). Used for references
// with an apiVersion and a kind, such as an HPA's scaleTargetRef.
#pragma once

#include "custom_resources.hpp"

namespace skiff::controllers {

class Kinds {
 public:
  // The informer must outlive this, and must not have been started yet.
  explicit Kinds(client::TypedInformer<Crd> definitions);

  // The result has no namespace or name. Fails with not_found if the kind is not served.
  Result<Ref> find(const std::string& api_version, const std::string& kind) const;

 private:
  client::TypedInformer<Crd> definitions_;
};

}  // namespace skiff::controllers

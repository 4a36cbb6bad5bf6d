// Maps a kind, built in or from a CRD, to its resource (upstream: RESTMapper). Used for references
// with an apiVersion and a kind, such as an HPA's scaleTargetRef.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

class Kinds {
 public:
  // `definitions`: the informer of CustomResourceDefinitions, which outlives this and has not been
  // started yet.
  explicit Kinds(Informer& definitions);

  // Without namespace and name. not_found when nothing serves it.
  Result<Ref> find(const std::string& api_version, const std::string& kind) const;

 private:
  Informer& definitions_;
};

}  // namespace skiff::controllers

// Helpers for controllers that work with resources of any kind.
#pragma once

#include <optional>
#include <string>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/views/apiextensions.hpp"

namespace skiff::controllers {

namespace apiextensionsv1 = api::apiextensionsv1;
using Crd = apiextensionsv1::CustomResourceDefinition;

struct CustomResource {
  Ref ref;
  std::string kind;
  bool namespaced = false;
};

// Returns one served version of an established CRD, or nullopt otherwise.
std::optional<CustomResource> custom_resource(Crd definition);

// The built-in resources whose objects can be listed, watched and deleted, in one version each.
std::vector<CustomResource> deletable_built_in_resources();
// The resources of an aggregated API that have the verbs list, delete and `verb`.
Task<Result<std::vector<CustomResource>>> discover_deletable(ReadApi read_api, std::string group,
                                                             std::string version, const char* verb);

// Maps a kind, built in or from a CRD, to its resource, as for an HPA's scaleTargetRef.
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

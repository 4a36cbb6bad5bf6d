// Turns the values of a datastore into API objects, and those into skiff's records.
#pragma once

#include <string>
#include <vector>

#include "datastore.hpp"
#include "decryption.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::migrate {

struct Object {
  const api::Resource* built_in = nullptr;  // null for a custom resource
  std::string group;
  std::string plural;
  api::Value document;

  bool is(std::string_view api_group, std::string_view resource) const {
    return group == api_group && plural == resource;
  }
  template <class T>
  bool is() const {
    return is(T::kResource.group, T::kResource.resource);
  }
  api::metav1::PartialObjectMetadata view() const {
    return api::metav1::PartialObjectMetadata(document);
  }
  api::Editor<api::metav1::ObjectMeta> edit_metadata() {
    return api::edit<api::metav1::PartialObjectMetadata>(document).metadata();
  }
  // The object of this kind for which one of k3s' controllers has applied this one, or no name.
  api::NamespacedName applied_for(std::string_view group_version_kind) const;
  std::string to_string() const;  // "Deployment default/web"
};

struct DecodedObjects {
  std::vector<Object> objects;
  std::vector<std::string> unsupported;  // "KEY: REASON" for each value that skiff cannot serve
};

// Leaves out Events, PodCertificateRequests, which kubelets recreate, and kube-apiserver's internal
// entries, such as allocation ranges. Fails if a value cannot be decrypted.
Result<DecodedObjects> decode_objects(Datastore datastore, const Decryption& decryption);

// Gives each object a revision above `after`.
std::vector<store::Record> to_records(std::vector<Object> objects, store::Revision after);

}  // namespace skiff::migrate

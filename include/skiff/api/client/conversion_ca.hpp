// The CAs of a CustomResourceDefinition's conversion webhook.
#pragma once

#include "skiff/api/views/apiextensions.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/trust_store.hpp"

namespace skiff::client {

// Whether the CRD has a caBundle without any certificate, as manifests often do until one is
// injected. Takes half a millisecond for each certificate.
inline bool has_invalid_conversion_ca(api::apiextensionsv1::CustomResourceDefinition crd) {
  const auto pem = base64_decode(crd.spec().conversion().webhook().client_config().ca_bundle());
  return pem && !pem->empty() && !pki::TrustStore().add_pem(*pem);
}

}  // namespace skiff::client

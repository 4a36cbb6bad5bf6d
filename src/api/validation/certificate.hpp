// Rules that the kinds of certificates.k8s.io share with the volume projections that refer to them.
#pragma once

#include "validation/validation.hpp"

namespace skiff::api {

void check_signer_name(FieldErrors& errors, const Path& path, const std::string& signer);
// `signer` is empty for a bundle without one.
ErrorMessages trust_bundle_name_errors(std::string_view name, std::string_view signer);
// Checks maxExpirationSeconds against the limits of `signer`.
void check_max_expiration(FieldErrors& errors, const Path& path, std::int64_t seconds,
                          std::string_view signer);
void check_user_annotations(FieldErrors& errors, const Path& path,
                            MapView<std::string> annotations);

}  // namespace skiff::api

// The tokens that upstream's token controller writes into Secrets. skiff accepts them, as after an
// import or with upstream's kube-controller-manager, and issues none.
#pragma once

#include <string_view>

namespace skiff::apiserver {

inline constexpr std::string_view kLegacyIssuer = "kubernetes/serviceaccount";
// ServiceAccountTokens::Verified::bound_kind of such a token. It names its Secret without a UID.
inline constexpr std::string_view kLegacySecret = "LegacySecret";

}  // namespace skiff::apiserver

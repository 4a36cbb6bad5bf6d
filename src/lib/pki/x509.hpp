// Shared by reading and issuing certificates. Included by .cpp files only.
#pragma once

#include "openssl.hpp"

namespace skiff::pki {

using NamesPtr = std::unique_ptr<GENERAL_NAMES, OpensslFree<GENERAL_NAMES_free>>;

// The attributes of a subject that upstream's signer keeps, in its order.
inline constexpr int kSubjectAttributes[] = {
    NID_countryName, NID_stateOrProvinceName, NID_localityName,           NID_streetAddress,
    NID_postalCode,  NID_organizationName,    NID_organizationalUnitName, NID_commonName,
    NID_serialNumber};

std::string string_of(const ASN1_STRING* text);
WallTime time_of(const ASN1_TIME* time);
std::time_t to_time_t(WallTime time);
Certificate to_certificate(X509Ptr x509);

}  // namespace skiff::pki

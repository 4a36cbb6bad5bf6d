// The optional files in DATA_DIR/pki that a supplied CA or a key rotation adds to ca.crt, ca.key
// and service-account.key (docs/guides/certificates.md). The functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::membership {

struct Trust {
  // The signing CA, followed by those in ca-trust.crt. skiff's components trust only these.
  std::string ca_pem;
  // The same and the issuers of an intermediate CA, for clients that need a complete chain.
  std::string published_ca_pem;
  std::string cross_certificates_pem;                // ca-cross.crt
  std::vector<pki::PublicKey> service_account_keys;  // service-account-trust.pem
};
// Errors name the file.
Result<Trust> load_trust(const std::string& pki_directory);

// Identifies the cluster in snapshots and in etcd: the SHA-256 of its first CA certificate, which
// is kept in the file cluster-id when the CA is rotated.
Result<std::string> read_permanent_id(const std::string& pki_directory);
// The same, and creates the file if it is missing.
Result<std::string> load_or_create_permanent_id(const std::string& pki_directory);

// The optional files that exist, by name, for a joining server; and the inverse.
Result<api::Value> export_trust_files(const std::string& pki_directory);
Result<void> import_trust_files(const std::string& pki_directory, const api::Value& contents);

}  // namespace skiff::membership

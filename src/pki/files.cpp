// Keys and certificates on disk.
#include "skiff/base/files.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::pki {

Result<void> save_key_pair(const std::string& directory, const std::string& name,
                           const KeyPair& pair) {
  // The key first: a certificate without its key is what a crash must not leave behind.
  SKIFF_CHECK(files::write_private(directory + "/" + name + ".key", pair.key_pem));
  return files::write_public(directory + "/" + name + ".crt", pair.certificate_pem);
}

Result<KeyPair> load_key_pair(const std::string& directory, const std::string& name) {
  const std::string certificate_path = directory + "/" + name + ".crt";
  const std::string key_path = directory + "/" + name + ".key";
  auto certificate = files::read(certificate_path);
  auto key = files::read(key_path);
  const auto missing = [](const Result<std::string>& r) {
    return !r && r.error().code == Code::not_found;
  };
  if (missing(certificate) && missing(key)) {
    return Error{Code::not_found, "file not found: " + certificate_path};
  }
  if (missing(certificate) || missing(key)) {
    const std::string& gone = missing(key) ? key_path : certificate_path;
    return Error{
        Code::conflict,
        gone + " is missing; restore it, or remove both certificate and key to regenerate them"};
  }
  if (!certificate) return certificate.error();
  if (!key) return key.error();
  const auto parsed = Certificate::from_pem(*certificate);
  if (!parsed) return annotate(parsed.error(), certificate_path);
  auto private_key = PrivateKey::from_pem(*key);
  if (!private_key) return annotate(private_key.error(), key_path);
  if (parsed->public_key().id() != private_key->public_key().id()) {
    return Error{Code::conflict,
                 key_path + " does not match " + certificate_path +
                     "; restore the correct file, or remove both to regenerate them"};
  }
  return KeyPair{std::move(*certificate), std::move(*key)};
}

}  // namespace skiff::pki

// Keys and certificates on disk.
#include <unistd.h>

#include <list>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::pki {

Result<void> save_key_pair(const std::string& directory, const std::string& name,
                           const KeyPair& pair) {
  // The key is written first, so that a crash cannot leave a certificate without its key.
  SKIFF_CHECK(files::write_private(directory + "/" + name + ".key", pair.key_pem));
  return files::write_public(directory + "/" + name + ".crt", pair.certificate_pem);
}

namespace {

struct PendingPair {
  explicit PendingPair(const std::string& path)
      : key(path + ".key", ".new"), certificate(path + ".crt", ".new") {}

  Result<void> write(const KeyPair& pair) {
    SKIFF_CHECK(key.open(0600));
    SKIFF_CHECK(key.write(pair.key_pem));
    SKIFF_CHECK(certificate.open(0644));
    return certificate.write(pair.certificate_pem);
  }

  // Not AtomicFile::sync(), after which each rename would flush the directory.
  Result<void> commit() {
    for (const files::AtomicFile* file : {&key, &certificate}) {
      if (::fsync(file->fd()) == 0) continue;
      return errno_error(errno, "failed to write " + file->temporary_path());
    }
    SKIFF_CHECK(key.commit());
    return certificate.commit();
  }

  files::AtomicFile key, certificate;
};

}  // namespace

Result<void> save_replaceable_key_pairs(const std::string& directory,
                                        const std::map<std::string, KeyPair>& pairs) {
  if (pairs.empty()) return {};
  SKIFF_CHECK(files::make_private_directory(directory));
  Result<void> first_error;
  const auto succeeded = [&](const Result<void>& result) {
    if (first_error && !result) first_error = result;
    return result.has_value();
  };
  // All are written before the first flush, so that a journaling file system commits them together.
  std::list<PendingPair> pending;
  for (const auto& [name, pair] : pairs) {
    if (!succeeded(pending.emplace_back(directory + "/" + name).write(pair))) pending.pop_back();
  }
  for (PendingPair& pair : pending) succeeded(pair.commit());
  succeeded(files::sync_parent_directory(directory + "/"));
  return first_error;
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
    const std::string& missing_path = missing(key) ? key_path : certificate_path;
    return Error{
        Code::conflict,
        missing_path +
            " is missing; restore it, or remove both certificate and key to regenerate them"};
  }
  if (!certificate) return certificate.error();
  if (!key) return key.error();
  SKIFF_TRY(const auto parsed, annotate(Certificate::from_pem(*certificate), certificate_path));
  SKIFF_TRY(auto private_key, annotate(PrivateKey::from_pem(*key), key_path));
  if (parsed.public_key().id() != private_key.public_key().id()) {
    return Error{Code::conflict,
                 key_path + " does not match " + certificate_path +
                     "; restore the correct file, or remove both to regenerate them"};
  }
  return KeyPair{std::move(*certificate), std::move(*key)};
}

}  // namespace skiff::pki

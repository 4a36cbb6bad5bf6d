#include "tls_identity.hpp"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <algorithm>

#include "skiff/lib/base/lru_map.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/thread_mutex.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "tls_context.hpp"

namespace skiff::http {
namespace {

class IdentityCache {
 public:
  std::shared_ptr<const ParsedIdentity> find(std::string_view key) {
    const ThreadLock lock(mutex_);
    const Entry* entry = entries_.find(key);
    return entry == nullptr ? nullptr : entry->identity;
  }

  void add(std::string_view key, std::shared_ptr<const ParsedIdentity> identity,
           std::size_t pem_bytes) {
    // Parsed, they take about ten times as much.
    const std::size_t limit = memory_share(Use::tls_identities);
    const ThreadLock lock(mutex_);
    if (entries_.find(key) != nullptr) return;  // another thread was faster
    entries_[key] = {std::move(identity), pem_bytes};
    pem_bytes_ += pem_bytes;
    for (std::size_t left = entries_.size(); left > 0 && pem_bytes_ > limit; --left) {
      auto [oldest_key, oldest] = entries_.pop_oldest();
      // Dropping one that is in use frees nothing, and the next handshake would make another copy.
      if (oldest.identity.use_count() > 1) {
        entries_[oldest_key] = std::move(oldest);
      } else {
        pem_bytes_ -= oldest.pem_bytes;
      }
    }
  }

 private:
  struct Entry {
    std::shared_ptr<const ParsedIdentity> identity;
    std::size_t pem_bytes = 0;
  };

  ThreadMutex mutex_;
  LruMap<Entry> entries_ SKIFF_GUARDED_BY(mutex_){SIZE_MAX};
  std::size_t pem_bytes_ SKIFF_GUARDED_BY(mutex_) = 0;
};

}  // namespace

Result<std::shared_ptr<const ParsedIdentity>> ParsedIdentity::parse(const TlsIdentity& identity) {
  static SSL_CTX* const context = [] {
    init_openssl();
    SSL_CTX* created = SSL_CTX_new(TLS_method());
    SKIFF_ENSURE(created != nullptr, "failed to create a TLS context");
    return created;
  }();
  const auto self = std::make_shared<ParsedIdentity>();
  SKIFF_TRY(self->chain_, read_certificates(identity.certificate_pem));
  SKIFF_TRY(self->key_, read_private_key(identity.key_pem));
  const SslPtr trial(SSL_new(context));
  SKIFF_ENSURE(trial != nullptr, "failed to create a TLS session");
  SKIFF_CHECK(self->use_for(*trial));
  return std::shared_ptr<const ParsedIdentity>(self);
}

Result<std::shared_ptr<const ParsedIdentity>> ParsedIdentity::cached(const TlsIdentity& identity) {
  static auto* const cache = new IdentityCache;  // never destroyed: threads may outlive main()
  const std::string key = pki::sha256(identity.certificate_pem) + pki::sha256(identity.key_pem);
  if (auto found = cache->find(key)) return found;
  SKIFF_TRY(auto parsed, parse(identity));
  cache->add(key, parsed, identity.certificate_pem.size() + identity.key_pem.size());
  return parsed;
}

Result<void> ParsedIdentity::use_for(SSL& session) const {
  SSL_certs_clear(&session);
  if (SSL_use_certificate(&session, chain_.front().get()) != 1) {
    return Error{Code::invalid, "the TLS certificate cannot be used: " + tls_error_text()};
  }
  for (std::size_t i = 1; i < chain_.size(); ++i) {
    // OpenSSL leaves out a weak issuer. Its error must not be taken for that of the handshake.
    if (SSL_add1_chain_cert(&session, chain_[i].get()) != 1) ERR_clear_error();
  }
  if (SSL_use_PrivateKey(&session, key_.get()) != 1 || SSL_check_private_key(&session) != 1) {
    return Error{Code::invalid,
                 "the TLS private key does not match its certificate: " + tls_error_text()};
  }
  return {};
}

Result<void> check_identity(const TlsIdentity& identity) {
  constexpr std::size_t kMaxPemBytes = 64 * 1024;
  if (identity.certificate_pem.size() + identity.key_pem.size() > kMaxPemBytes) {
    return Error{Code::too_large, "the certificates and the key exceed 64 KiB"};
  }
  SKIFF_CHECK(ParsedIdentity::parse(identity));
  return {};
}

}  // namespace skiff::http

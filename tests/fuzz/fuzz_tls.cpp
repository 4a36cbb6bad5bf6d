// Fuzzes the ClientHello, of which skiff reads the server name, versions, groups and protocols.
// The name that a connection is routed by must be the one that its handshake uses.
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "fuzz.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "support/loop.hpp"
#include "tls_context.hpp"

using namespace skiff;
using namespace skiff::http;
using namespace std::string_literals;

namespace {

std::string with_length(std::string_view bytes) {
  return std::string{static_cast<char>(bytes.size() >> 8U), static_cast<char>(bytes.size())}.append(
      bytes);
}

// Builds a ClientHello from a compact form, in which most mutations keep the framing valid: the
// size of its records, and then the extensions, separated by '|'. Each is its type in one byte and
// its data, in which '<' stands for the 16-bit length of all that follows.
std::string hello_of(std::string_view text) {
  if (text.empty()) return "";
  const std::size_t record_size = 1 + 4 * static_cast<unsigned char>(text[0]);
  std::string extensions;
  for (const std::string_view extension : split_nonempty(text.substr(1), "|")) {
    std::string data(extension.substr(1));
    for (std::size_t i = data.size(); i-- > 0;) {
      if (data[i] == '<') data = data.substr(0, i) + with_length(data.substr(i + 1));
    }
    extensions += std::string{'\0', extension[0]} + with_length(data);
  }
  const std::string ciphers = with_length("\x13\x01\xc0\x2b");  // for TLS 1.3 and for TLS 1.2
  const std::string message = "\x01\0"s + with_length("\x03\x03" + std::string(33, '\0') + ciphers +
                                                      "\x01\0"s + with_length(extensions));
  std::string records;
  for (std::size_t i = 0; i < message.size(); i += record_size) {
    records += "\x16\x03\x01" + with_length(message.substr(i, record_size));
  }
  return records;
}

class Server {
 public:
  Server() {
    const auto ca = pki::CertificateAuthority::create(loop_.clock, loop_.random, "ca");
    const pki::KeyPair pair = ca.issue(loop_.clock, loop_.random, {{"server"}}).value();
    TlsServerOptions options;
    options.identity = {pair.certificate_pem, pair.key_pem};
    const auto named = std::make_shared<const TlsIdentity>(options.identity);
    options.by_name = {{"shop.example", named}, {"*.example", named}};
    options.request_certificate_for = {{"*.example", ca.certificate().to_pem()}};
    context_ = TlsContext::for_server(options).value();
    for (const std::string_view seed : fuzz_seeds()) {
      SKIFF_ASSERT(handshake(hello_of(seed)), "each seed is a valid ClientHello");
    }
  }

  // Returns the server name if the handshake can go on after `bytes`.
  std::optional<std::string> handshake(std::string_view bytes) {
    if (bytes.empty()) return std::nullopt;
    const SslPtr ssl = context_->server_session(loop_.clock.wall());
    BIO* source = BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size()));
    BIO_set_mem_eof_return(source, -1);
    SSL_set_bio(ssl.get(), source, BIO_new(BIO_s_null()));
    ERR_clear_error();
    if (SSL_get_error(ssl.get(), SSL_accept(ssl.get())) != SSL_ERROR_WANT_READ) return std::nullopt;
    const char* name = SSL_get_servername(ssl.get(), TLSEXT_NAMETYPE_host_name);
    std::string canonical = lower(name != nullptr ? name : "");
    if (canonical.ends_with('.')) canonical.pop_back();
    return canonical;
  }

 private:
  test::Loop loop_;
  std::shared_ptr<const TlsContext> context_;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Server server;
  if (size == 0) return 0;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  (void)server_name_in_hello(text);
  (void)server.handshake(text);

  const std::string hello = hello_of(text);
  const auto routed = server_name_in_hello(hello);
  SKIFF_ASSERT(routed, "a whole ClientHello needs no more bytes");
  if (const auto used = server.handshake(hello)) {
    SKIFF_ASSERT(*used == *routed, "the handshake uses the name that was routed");
    SKIFF_ASSERT(!server_name_in_hello(hello.substr(0, size * 31 % hello.size())),
                 "a part of a ClientHello is not routed");
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  // Signature algorithms, versions, and an X25519 key share.
  static const std::string tls12 = "|\x0d<\x04\x03", tls13 = tls12 + "|\x2b\x04\x03\x04\x03\x03",
                           share = "|\x33<\0\x1d<"s + std::string(32, 'k');
  static const std::string inputs[] = {
      "\xff\0<\0<Shop.Example.|\x0a<\0\x1d\0\x17|\x10<\x02h2\x08http/1.1"s + tls13 + share,
      "\x01\0<\0<a.example|\x0a<\0\x18\0\x1d|\x33<"s + tls13,  // gets a HelloRetryRequest
      "\x10\0<\0<b.example|\x0a<\0\x17|\x10<\x08http/1.1|\x23"s + tls12,
      "\xff\x0a<\0\x1d"s + tls13 + share,
  };
  static const std::vector<std::string_view> seeds(std::begin(inputs), std::end(inputs));
  return seeds;
}

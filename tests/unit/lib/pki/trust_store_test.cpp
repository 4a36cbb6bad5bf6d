#include "skiff/lib/pki/trust_store.hpp"

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <fstream>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"
#include "support/source_path.hpp"

namespace skiff::pki::trust_store_test {

// `fields` is HOST;CHAIN;BUNDLE, as printed by tests/upstream/go/chains. A client has no host.
Result<void> verify_recorded(std::string_view fields) {
  VerifyOptions options{std::chrono::sys_days(std::chrono::year(2030) / 1 / 1), Purpose::client};
  if (const std::string_view host = next_token(fields, ';'); !host.empty()) {
    options.purpose = Purpose::server;
    options.host = host;
  }
  std::vector<Certificate> chain;
  std::vector<X509*> handles;
  for (const std::string_view encoded : split(next_token(fields, ';'), ',')) {
    SKIFF_TRY(const Certificate certificate, Certificate::from_der(*base64_decode(encoded)));
    handles.push_back(chain.emplace_back(certificate).impl().x509.get());
  }
  std::string bundle(fields);
  std::ranges::replace(bundle, '|', '\n');
  std::ranges::replace(bundle, '^', '\r');
  TrustStore trusted;
  SKIFF_CHECK(trusted.add_pem(bundle));
  return trusted.verify(handles, options);
}

TEST_CASE("chains are trusted as in Go") {
  const char* other = std::getenv("SKIFF_CHAINS");
  std::ifstream in(other ? other : test::source_path("tests/unit/lib/pki/testdata/chains.txt"));
  int number = 0;
  for (std::string line; std::getline(in, line);) {
    ++number;
    std::string_view fields = line;
    const std::string name(next_token(fields, ';'));
    const std::string verdict(next_token(fields, ';'));
    const Result<void> result = verify_recorded(fields);
    const std::string cause = result ? "" : result.error().message;
    CAPTURE(number, name, cause);
    const bool only_openssl_refuses =
        verdict == "trusted" && fields.starts_with(';') && cause.starts_with("OpenSSL refuses");
    if (verdict != "either" && !only_openssl_refuses)
      CHECK((result ? "trusted" : "refused") == verdict);
    CHECK(ERR_get_error() == 0);
  }
  CHECK(number > 0);
}

TEST_CASE("a client's certificate must also pass OpenSSL") {
  const VirtualClock clock;
  SeededRandom random(1);
  const auto authority = CertificateAuthority::create(clock, random, "ca");
  const std::string ca = authority.certificate().to_pem();
  LeafOptions options;
  options.subject.common_name = "peer";
  options.server = options.client = true;
  const std::string usual = authority.issue(clock, random, options).value().certificate_pem;
  CHECK(verify_chain(usual, ca, clock.wall(), Purpose::client).has_value());
  CHECK(verify_chain(usual, usual, clock.wall(), Purpose::client).has_value());

  options.digital_signature = false;  // Go ignores the key usage of a leaf
  const std::string odd = authority.issue(clock, random, options).value().certificate_pem;
  CHECK(verify_chain(odd, ca, clock.wall(), Purpose::server).has_value());
  const Result<void> as_client = verify_chain(odd, ca, clock.wall(), Purpose::client);
  REQUIRE_FALSE(as_client.has_value());
  CHECK(as_client.error().code == Code::unauthorized);
  CHECK(as_client.error().message.find("OpenSSL refuses") != std::string::npos);
}

TEST_CASE("an invalid certificate in a bundle can be an error") {
  const VirtualClock clock;
  SeededRandom random(1);
  const std::string good = CertificateAuthority::create(clock, random, "ca").certificate().to_pem();
  const std::string bad = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
  CHECK(TrustStore().add_pem(good + bad + good).has_value());
  CHECK_FALSE(TrustStore().add_pem(good + bad + good, TrustStore::IfInvalid::fail).has_value());
  CHECK_FALSE(TrustStore().add_pem(bad).has_value());
}

}  // namespace skiff::pki::trust_store_test

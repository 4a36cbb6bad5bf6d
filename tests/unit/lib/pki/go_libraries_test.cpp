// PEM files are read as client-go reads them.
#include "skiff/lib/pki/certificate.hpp"
#include "support/go_verdicts.hpp"

namespace skiff::pki::go_libraries_test {

TEST_CASE("as in Go: PEM") {
  test::check_go_verdicts("pem", [](std::string_view pem) -> std::string {
    const std::string_view what = next_token(pem, ' ');
    if (what == "public") {
      const auto keys = PublicKey::all_from_pem(pem);
      return keys ? std::to_string(keys->size()) : test::kRefused;
    }
    return fmt::format("{}", what == "certificate" ? Certificate::from_pem(pem).has_value()
                             : what == "key"       ? PrivateKey::from_pem(pem).has_value()
                                                   : SigningRequest::from_pem(pem).has_value());
  });
}

}  // namespace skiff::pki::go_libraries_test

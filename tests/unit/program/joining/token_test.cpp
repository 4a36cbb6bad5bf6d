#include "skiff/program/joining/token.hpp"

#include <catch2/catch_test_macros.hpp>
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "support/fixture.hpp"

namespace token_test {

using namespace skiff;
using namespace skiff::joining;
using namespace skiff::test;

TEST_CASE("a join token contains the CA hash and a secret") {
  SeededRandom random(1);
  const std::string hash(64, 'a');
  const JoinToken token = make_join_token(random, hash);
  const auto again = JoinToken::parse(token.to_string());
  REQUIRE(ok(again));
  CHECK(again->cluster_id == hash);
  CHECK(again->id == token.id);
  CHECK(again->secret == token.secret);
  CHECK(token.id.size() == 6);
  CHECK(token.secret.size() == 16);
  CHECK(make_join_token(random, hash).secret != token.secret);
}

TEST_CASE("an invalid join token is rejected without revealing its secret") {
  const std::string hash(64, 'a');
  const std::string rows[] = {
      "",
      "skiff10::",
      "skiff10::" + hash,
      "skiff10::" + hash + "::abcdef",
      "skiff10::" + hash + "::abcdef.0123456789abcde",
      "skiff10::" + hash + "::abcdef.0123456789abcdefg",
      "skiff10::" + hash + "::ABCDEF.0123456789abcdef",
      "skiff10::" + hash.substr(1) + "::abcdef.0123456789abcdef",
      "skiff10::" + hash.substr(1) + "G::abcdef.0123456789abcdef",
      "skiff11::" + hash + "::abcdef.0123456789abcdef",
      "abcdef.0123456789abcdef",
      "skiff10::a.b::c",
  };
  for (const std::string& text : rows) {
    const auto refused = JoinToken::parse(text);
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.starts_with("--token is not a valid join token"));
    CHECK(refused.error().message.find("0123456789") == std::string::npos);
  }
}

TEST_CASE("a join token is valid with its secret until it expires") {
  SeededRandom random(1);
  const WallTime now = parse_time("2026-01-01T00:00:00Z").value();
  const JoinToken token = make_join_token(random, std::string(64, 'a'));
  api::Value secret = token_secret(token, now + std::chrono::hours(24), "test");
  CHECK(secret["metadata"]["name"].as_string() == "bootstrap-token-" + token.id);
  CHECK(ok(check_token(secret, token.secret, now)));
  const auto wrong = check_token(secret, "0000000000000000", now);
  REQUIRE_FALSE(wrong.has_value());
  CHECK(wrong.error().code == Code::unauthorized);
  CHECK(wrong.error().message.starts_with("the token is unknown or was deleted"));
  const auto late = check_token(secret, token.secret, now + std::chrono::hours(24));
  REQUIRE_FALSE(late.has_value());
  CHECK(late.error().message.starts_with("the token has expired"));
  CHECK_FALSE(check_token(api::Value(), token.secret, now).has_value());
  CHECK_FALSE(check_token(api::Value(), "", now).has_value());
  // A kubeadm bootstrap token cannot join a server.
  secret.member("data").erase("usage-skiff-join-server");
  CHECK_FALSE(check_token(secret, token.secret, now).has_value());
  secret = token_secret(token, now + std::chrono::hours(24), "test");
  secret.member("data").set("expiration", base64_encode("never"));
  CHECK_FALSE(check_token(secret, token.secret, now).has_value());
}

TEST_CASE("an agent token cannot join a server") {
  SeededRandom random(1);
  const WallTime now = parse_time("2026-01-01T00:00:00Z").value();
  const JoinToken token = make_join_token(random, std::string(64, 'a'));
  const api::Value secret =
      token_secret(token, now + std::chrono::hours(24), "test", JoinRole::agent);
  CHECK(secret["data"]["usage-bootstrap-authentication"].as_string() == base64_encode("true"));
  CHECK_FALSE(check_token(secret, token.secret, now).has_value());
}

TEST_CASE("excessive clock skew is reported on join") {
  const WallTime now = parse_time("2026-01-01T00:00:00Z").value();
  CHECK(ok(check_clocks(now, now + std::chrono::minutes(4))));
  CHECK(ok(check_clocks(now + std::chrono::minutes(4), now)));
  const auto ahead = check_clocks(now + std::chrono::minutes(65), now);
  REQUIRE_FALSE(ahead.has_value());
  CHECK(ahead.error().message ==
        "this machine's clock is 1 h 5 min ahead of the server's; synchronize it (NTP) "
        "and try again");
  const auto behind = check_clocks(now, now + std::chrono::minutes(6));
  REQUIRE_FALSE(behind.has_value());
  CHECK(behind.error().message.find("is 6 min behind the server's") != std::string::npos);
}

}  // namespace token_test

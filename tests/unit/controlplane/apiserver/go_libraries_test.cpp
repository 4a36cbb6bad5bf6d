// Protobuf bodies and ID tokens are read as the Go libraries of Kubernetes read them.
#include "authn/jwt_issuer.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/codec.hpp"
#include "support/go_verdicts.hpp"

namespace skiff::apiserver::go_libraries_test {

using api::Value;
using test::kRefused;

// The Go program has the same function.
void drop_nulls(Value& v) {
  if (v.is_array()) std::ranges::for_each(v.mutable_items(), drop_nulls);
  if (!v.is_object()) return;
  for (api::Member& m : v.mutable_members()) drop_nulls(m.value);
  std::erase_if(v.mutable_members(), [](const api::Member& m) {
    return m.value.is_null() || (m.value.is_object() && m.value.empty());
  });
}

TEST_CASE("as in Go: protobuf") {
  test::check_go_verdicts("protobuf", [](const std::string& body) -> std::string {
    auto doc = protobuf::parse_body(body);
    if (!doc) return kRefused;
    const auto* type =
        protobuf::type_of((*doc)["apiVersion"].as_string(), (*doc)["kind"].as_string());
    if (!api::decode(*type, *doc, nullptr)) return kRefused;
    doc->erase("apiVersion");
    doc->erase("kind");
    drop_nulls(*doc);
    return api::to_json(api::with_sorted_keys(*doc));
  });
}

TEST_CASE("as in Go: ID tokens") {
  test::check_go_verdicts("jwt", [](std::string_view text) -> std::string {
    const auto keys = parse_key_set(next_token(text, '\n')).value();
    const auto token = ParsedToken::parse(text);
    const WallTime now{std::chrono::seconds(1'900'000'000)};
    const bool accepted = token && token->issuer() == "https://i" &&
                          token->check_claims({"a"}, now) &&
                          token->is_signed_by(keys, {"RS256", "PS256", "ES256", "ES384"});
    return accepted ? "accepted" : kRefused;
  });
}

}  // namespace skiff::apiserver::go_libraries_test

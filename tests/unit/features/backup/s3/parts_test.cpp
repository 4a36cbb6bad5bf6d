// Tests signatures against Amazon's documented examples, XML parsing and settings lookup.
#include <catch2/catch_test_macros.hpp>
#include <map>

#include "s3/roles.hpp"
#include "s3/sign.hpp"
#include "s3/xml.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::s3::parts_test {
namespace {

std::string signature(const SigningInput& request) {
  const Credentials who{"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""};
  const http::Headers headers =
      sign(request, who, "us-east-1", *parse_time("2013-05-24T00:00:00Z"));
  const std::string text(headers.get("Authorization"));
  return text.substr(text.rfind('=') + 1);
}

// The examples of "Authenticating Requests: Using the Authorization Header" (Amazon S3 API).
TEST_CASE("requests are signed as the documentation's examples are") {
  SigningInput get;
  get.method = "GET";
  get.host = "examplebucket.s3.amazonaws.com";
  get.path = "/test.txt";
  get.body_hash = pki::sha256_hex("");
  get.extra.add("Range", "bytes=0-9");
  CHECK(signature(get) == "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");

  SigningInput put;
  put.method = "PUT";
  put.host = get.host;
  put.path = "/" + http::percent_encode("test$file.text", "/");
  put.body_hash = pki::sha256_hex("Welcome to Amazon S3.");
  put.extra.add("Date", "Fri, 24 May 2013 00:00:00 GMT");
  put.extra.add("x-amz-storage-class", "REDUCED_REDUNDANCY");
  CHECK(signature(put) == "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");

  SigningInput lifecycle = get;
  lifecycle.path = "/";
  lifecycle.extra = {};
  lifecycle.query.add("lifecycle", "");
  CHECK(signature(lifecycle) == "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");

  SigningInput list = lifecycle;
  list.query = {};
  list.query.add("prefix", "J");
  list.query.add("max-keys", "2");
  CHECK(signature(list) == "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

std::string read(std::string_view text) {
  std::string out;
  const XmlVisitor each = [&](std::string_view path, const std::string& inside) {
    out += std::string(path) + "=" + inside + ";";
  };
  return read_xml(text, each) ? out : "refused";
}

TEST_CASE("S3 responses are parsed strictly") {
  const std::pair<std::string, std::string> rows[] = {
      {"<?xml version=\"1.0\"?>\n<a xmlns='x>y'><b>1</b><b/><c>2</c></a>\n",
       "a/b=1;a/b=;a/c=2;a=;"},
      {"<a>&lt;&amp;&#34;&#x2713;&apos;</a>", "a=<&\"\xE2\x9C\x93';"},
      {"<a><!-- <b> --><![CDATA[<b>]]></a>", "a=<b>;"},
      {" \n<?xml version=\"1.0\"?> <a/>", "a=;"},
      {"<!DOCTYPE a SYSTEM \"file:///etc/passwd\"><a/>", "refused"},
      {std::string("<\0a\0/\0>\0", 8), "refused"},
      {"<a>one</b>", "refused"},
      {"<a><b></a></b>", "refused"},
      {"<a>", "refused"},
      {"", "refused"},
      {"text", "refused"},
      {"<a/><b/>", "refused"},
      {"<a>&nbsp;</a>", "refused"},
      {"<a>&#0;</a>", "refused"},
      {"<!DOCTYPE a [<!ENTITY x \"xx\">]><a>&x;</a>", "refused"},
      {"<a b=\"", "refused"},
      {"<>", "refused"},
  };
  for (const auto& [text, wanted] : rows) {
    INFO(text);
    CHECK(read(text) == wanted);
  }
  std::string deep;
  for (int i = 0; i < 100'000; ++i) deep += "<a>";
  for (int i = 0; i < 100'000; ++i) deep += "</a>";
  CHECK(read(deep) == "refused");
  CHECK(read("<a>" + xml_escape("<&\">") + "</a>") == "a=<&\">;");
}

Environment environment(std::map<std::string, std::string> values) {
  return [values = std::move(values)](const char* name) {
    const auto found = values.find(name);
    return found == values.end() ? "" : found->second;
  };
}

TEST_CASE("credentials come from where AWS's tools look") {
  constexpr std::string_view kFile =
      "# mine\n[default]\naws_access_key_id = A\naws_secret_access_key=B=\n\n"
      "[profile]\r\naws_access_key_id=C\r\nAWS_SECRET_ACCESS_KEY = D\r\naws_session_token = E\r\n"
      "[half]\naws_access_key_id = F\n";
  const auto first = parse_credentials(kFile, "default").value();
  CHECK((first.key_id == "A" && first.secret == "B=" && first.session_token.empty()));
  const auto second = parse_credentials(kFile, "profile").value();
  CHECK((second.key_id == "C" && second.secret == "D" && second.session_token == "E"));
  CHECK_FALSE(parse_credentials(kFile, "half").has_value());
  CHECK_FALSE(parse_credentials(kFile, "other").has_value());
  const auto given = find_credentials(
      "", environment({{"AWS_ACCESS_KEY_ID", "G"}, {"AWS_SECRET_ACCESS_KEY", "H"}}));
  CHECK(given->value().key_id == "G");
  const auto none = find_credentials("", environment({{"HOME", "/nowhere"}}));
  CHECK_FALSE(none.value().has_value());
  // A role would be another identity than the one that the user has named.
  CHECK(find_credentials("/nowhere", environment({})).has_error());
  CHECK(
      find_credentials("", environment({{"HOME", "/nowhere"}, {"AWS_PROFILE", "p"}})).has_error());
}

TEST_CASE("a container's credentials come over HTTPS, or from this host") {
  const auto full = [](const char* url) {
    return container_credentials_url(environment({{"AWS_CONTAINER_CREDENTIALS_FULL_URI", url}}));
  };
  for (const char* url : {"https://example.test/a", "http://localhost:1/a", "http://[::1]/a",
                          "http://169.254.170.23/a", "http://[fd00:ec2::23]/a"}) {
    CHECK(full(url).value() == url);
  }
  for (const char* url : {"http://example.test/a", "http://192.0.2.1/a", "ftp://localhost"}) {
    CHECK(full(url).has_error());
  }
  CHECK_FALSE(full("").value().has_value());
  const auto relative = environment({{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/a"}});
  CHECK(container_credentials_url(relative).value() == "http://169.254.170.2/v2/a");
}

TEST_CASE("the bucket's region replaces only a default") {
  Settings assumed, chosen;
  REQUIRE(assumed.complete(environment({})).has_value());
  CHECK_FALSE(assumed.adopt_region("evil.example/"));
  CHECK(assumed.adopt_region("eu-west-3"));
  CHECK(assumed.endpoint == "https://s3.eu-west-3.amazonaws.com");
  REQUIRE(chosen.complete(environment({{"AWS_REGION", "us-east-1"}})).has_value());
  CHECK_FALSE(chosen.adopt_region("eu-west-3"));
}

TEST_CASE("S3 settings are defaulted and validated") {
  Settings amazon;
  REQUIRE(amazon.complete(environment({{"AWS_REGION", "eu-central-1"}})).has_value());
  CHECK(amazon.endpoint == "https://s3.eu-central-1.amazonaws.com");
  CHECK(amazon.addressing_style("bucket") == AddressingStyle::dns);
  CHECK(amazon.addressing_style("my.bucket") == AddressingStyle::path);
  Settings own;
  own.endpoint = "minio.local:9000/";
  REQUIRE(own.complete(environment({})).has_value());
  CHECK(own.endpoint == "https://minio.local:9000");
  CHECK(own.region == "us-east-1");
  CHECK(own.addressing_style("bucket") == AddressingStyle::path);
  own.lookup = "dns";
  CHECK(own.addressing_style("bucket") == AddressingStyle::dns);
  for (const auto& [endpoint, region, lookup] : {std::tuple("ftp://x", "", ""),
                                                 {"https://x/path", "", ""},
                                                 {"", "a b", ""},
                                                 {"", "", "host"}}) {
    Settings bad;
    bad.endpoint = endpoint;
    bad.region = region;
    bad.lookup = lookup;
    INFO(endpoint << region << lookup);
    CHECK_FALSE(bad.complete(environment({})).has_value());
  }
}

TEST_CASE("S3 locations are parsed") {
  const auto place = ObjectUrl::parse("s3://backups/home/one.age").value();
  CHECK((place.bucket == "backups" && place.key == "home/one.age"));
  CHECK(ObjectUrl::parse("s3://backups").value().key.empty());
  CHECK(ObjectUrl::parse("s3://backups/").value().to_string() == "s3://backups/");
  for (const char* bad : {"backups/home", "s3://", "s3:///home", "s3://a b/c", "s3://backups//x",
                          "s3://backups/a//b", "s3://backups/a\nb"}) {
    INFO(bad);
    CHECK_FALSE(ObjectUrl::parse(bad).has_value());
  }
}

}  // namespace
}  // namespace skiff::s3::parts_test

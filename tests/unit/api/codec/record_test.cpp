#include "skiff/api/record.hpp"

#include <catch2/catch_test_macros.hpp>

namespace record_test {

using namespace skiff;

enum class Mode : std::uint8_t { off, on };
constexpr std::string_view kModes[] = {"Off", "On"};

struct Part {
  std::uint16_t port = 0;
  void json_fields(api::JsonFields& f) { f.omit_empty("port", port); }
};

struct Sample {
  std::string name, key;
  bool enabled = true;
  Mode mode = Mode::off, level = Mode::off;
  std::optional<int> uid;
  std::vector<Part> parts;
  std::map<std::string, std::optional<Part>> updates;
};

void json_fields(api::JsonFields& f, Sample& s) {
  f.required("name", s.name);
  f.object("tls")("key", api::Base64{s.key});
  f("enabled", s.enabled);
  f("mode", api::Named{s.mode, kModes});
  f("level", api::Numbered{s.level, Mode::on});
  f("uid", s.uid);
  f.omit_empty("parts", s.parts);
  f.omit_empty("updates", s.updates);
}

TEST_CASE("records are written as they are read") {
  const std::string json =
      R"({"name":"n","tls":{"key":"/w=="},"enabled":false,"mode":"On","level":1,"uid":0,)"
      R"("parts":[{"port":80},{}],"updates":{"gone":null,"new":{}}})";
  const Sample sample = api::parse_record<Sample>(json).value();
  CHECK(sample.key == "\xff");
  CHECK(sample.mode == Mode::on);
  CHECK(api::record_json(sample) == json);
}

TEST_CASE("records keep their defaults for absent and null fields, and skip unknown ones") {
  const auto sample = api::parse_record<Sample>(
      R"({"name":"","enabled":null,"uid":null,"tls":null,"Mode":"On","x":[1]})");
  CHECK(api::record_json(sample.value()) ==
        R"({"name":"","tls":{"key":""},"enabled":true,"mode":"Off","level":0})");
}

TEST_CASE("records that are malformed fail with the field's path") {
  const std::pair<std::string, std::string> rows[] = {
      {R"("name":null)", "name is required"},
      {R"("name":1,"uid":"")", "name must be a string"},
      {R"("tls":[])", "tls must be an object"},
      {R"("tls":{"key":1})", "tls.key must be base64"},
      {R"("enabled":"true")", "enabled must be true or false"},
      {R"("mode":"on")", "mode must be one of Off, On"},
      {R"("level":2)", "level must be from 0 to 1"},
      {R"("uid":1.5)", "uid must be an integer"},
      {R"("parts":{})", "parts must be an array"},
      {R"("parts":[{},{"port":65536}])", "parts[1].port must be from 0 to 65535"},
      {R"("updates":{"a":{"port":-1}})", "updates.a.port must be from 0 to 65535"},
  };
  for (const auto& [members, message] : rows)
    CHECK(api::parse_record<Sample>(R"({"name":"n",)" + members + "}").error().message == message);
  CHECK(api::parse_record<Sample>("[]").error().message == "the document must be an object");
  CHECK(api::parse_record<Sample>("null").error().message == "name is required");
}

}  // namespace record_test

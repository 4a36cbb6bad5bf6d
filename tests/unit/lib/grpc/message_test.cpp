#include "skiff/lib/grpc/message.hpp"

#include <catch2/catch_test_macros.hpp>

namespace message_test {

using namespace skiff;
using namespace std::string_literals;

struct Sample {
  std::string name;
  int code = 0;
  std::optional<grpc::Int64Value> uid;
  std::vector<std::int64_t> groups;
  grpc::Strings labels;
  std::vector<std::string> args;
  void proto_fields(grpc::Fields& f) {
    f(1, name)(2, code)(3, uid)(4, groups)(5, labels).message(6)(1, args);
  }
};

TEST_CASE("messages have proto3's wire format") {
  CHECK(grpc::encode(Sample{}) == "\x32\0"s);
  const std::string bytes =
      "\x0a\x01n\x10\xac\x02\x1a\0\x22\x02\0\x07\x2a\x06\x0a\x01k\x12\x01v\x32\x02\x0a\0"s;
  CHECK(grpc::encode(Sample{"n", 300, grpc::Int64Value{0}, {0, 7}, {{"k", "v"}}, {""}}) == bytes);
  CHECK(grpc::encode(grpc::decode<Sample>(bytes).value()) == bytes);
  const Sample large{.code = -1, .args = {std::string(70'000, 'x')}};
  const Sample read = grpc::decode<Sample>(grpc::encode(large)).value();
  CHECK(read.code == -1);
  CHECK(read.args == large.args);
  CHECK(!read.uid);
}

TEST_CASE("messages may have unknown, repeated and unpacked fields") {
  const Sample read = grpc::decode<Sample>("\x78\x01\x0a\x01x\x0a\x01y\x20\x05\x20\x06").value();
  CHECK(read.name == "y");
  CHECK(read.groups == std::vector<std::int64_t>{5, 6});
}

TEST_CASE("messages that are malformed fail with the field's number") {
  const auto repeated = [](std::size_t count) { return std::string(2 * count, '\x78'); };
  const std::pair<std::string, std::string> rows[] = {
      {"\x0a\x05x", "it is not a valid protobuf message"},
      {std::string(20, '\xff'), "it is not a valid protobuf message"},
      {"\x1a\x01\x08", "field 3 is not a valid protobuf message"},
      {"\x12\x01x", "field 2 must be an integer"},
      {"\x22\x01\x80", "field 4 must be a list of integers"},
      {"\x32\x02\x08\x01", "field 6.1 must be a string or a message"},
      {repeated(100'001), "it has too many fields"},
  };
  for (const auto& [bytes, message] : rows)
    CHECK(grpc::decode<Sample>(bytes).error().message ==
          "failed to decode message_test::Sample: " + message);
  const grpc::ListOf<std::string> nested{std::vector(11, repeated(99'000))};
  CHECK(!grpc::decode<grpc::ListOf<grpc::Int64Value>>(grpc::encode(nested)));
}

}  // namespace message_test

// Round-trips every field of every kind through protobuf, with generated values and with upstream's
// fixtures.
#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>

#include "serializer/protobuf.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/emulation.hpp"
#include "support/api_objects.hpp"

namespace skiff::apiserver::protobuf_kinds_test {
namespace {

using api::Field;
using api::Kind;
using api::Type;
using api::Value;

// Makes objects in which no field is missing, and no two scalars are alike.
class Filler {
 public:
  Value object(const Type& type) {
    Value out = Value::object();
    int& depth = depths_[&type];  // limits recursive types to two levels
    if (depth == 2) return out;
    ++depth;
    for (const Field& f : type.fields) {
      // Protobuf carries kind and apiVersion only in the envelope, not in nested objects.
      if (f.number == 0 && (f.name == "kind" || f.name == "apiVersion")) continue;
      out.set(f.name, field(f));
    }
    --depth;
    return out;
  }

 private:
  Value field(const Field& f) {
    if (f.kind == Kind::list) {
      return Value::array({value(f, f.element_kind), value(f, f.element_kind)});
    }
    if (f.kind == Kind::map) {
      return Value::object({{"a", value(f, f.element_kind)}, {"b/c", value(f, f.element_kind)}});
    }
    return value(f, f.kind);
  }

  Value value(const Field& f, Kind kind) {
    const std::int64_t n = ++count_;
    const std::string digits = std::to_string(n);
    switch (kind) {
      case Kind::string:
        return f.enums.empty() ? Value("text " + digits) : Value(f.enums[n % f.enums.size()]);
      case Kind::boolean:
        return true;
      case Kind::int32:
        return -n;
      case Kind::int64:
        return n + (std::int64_t{1} << 40U);
      case Kind::number:
        return static_cast<double>(n) + 0.5;
      case Kind::bytes:
        return n % 2 == 0 ? "AP8=" : "YWJj";
      case Kind::quantity:
        return digits + "Mi";
      case Kind::int_or_string:
        return n % 2 == 0 ? Value(n) : Value(digits + "%");
      case Kind::time:
        return "2026-01-02T03:04:" + std::to_string(10 + n % 50) + "Z";
      case Kind::micro_time:
        return "2026-01-02T03:04:05." + std::to_string(100000 + n % 900000) + "Z";
      case Kind::duration:
        return digits + "s";
      case Kind::object:
        return f.type ? object(*f.type) : Value::object();
      case Kind::list:
        return Value::array({"x" + digits, "y" + digits});
      case Kind::any:
        if (f.type) return object(*f.type);
        return Value::object({{"any", Value::array({n, "text", true, nullptr})}});
      case Kind::map:
        break;
    }
    return {};
  }

  std::map<const Type*, int> depths_;
  std::int64_t count_ = 0;
};

std::string read(const std::filesystem::path& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

Value with_reversed_fields(const Type& type, Value doc) {
  if (doc.is_array()) {
    for (Value& item : doc.mutable_items()) item = with_reversed_fields(type, std::move(item));
  }
  if (!doc.is_object()) return doc;
  for (api::Member& m : doc.mutable_members()) {
    const api::Field* f = type.field(m.name);
    if (f && f->type && f->kind != api::Kind::map)
      m.value = with_reversed_fields(*f->type, std::move(m.value));
  }
  std::ranges::reverse(doc.mutable_members());
  return doc;
}

}  // namespace

TEST_CASE("fully populated objects round-trip through protobuf") {
  int kinds = 0;
  for (const api::Resource& r : api::resources()) {
    if (!protobuf::supports_resource(r)) continue;
    Value doc = Filler().object(*r.type);
    doc.set("kind", r.kind);
    doc.set("apiVersion",
            api::GroupVersion{std::string(r.group), std::string(r.version)}.to_string());
    INFO(r.group << " " << r.kind);
    const auto decoded = api::decode(*r.type, doc, nullptr);
    INFO((decoded ? "" : decoded.error().message));
    REQUIRE(decoded.has_value());
    auto back = protobuf::parse_body(http::join(protobuf::write_body(api::Object::make(doc))));
    REQUIRE(back.has_value());
    REQUIRE(api::decode(*r.type, *back, nullptr).has_value());
    INFO(api::test::difference(api::to_json(doc), api::to_json(*back)));
    CHECK(api::to_json(*back) == api::to_json(doc));
    CHECK(http::join(protobuf::write_body(api::Object::make(with_reversed_fields(*r.type, doc)))) ==
          http::join(protobuf::write_body(api::Object::make(doc))));
    ++kinds;
  }
  CHECK(kinds > 50);
}

// tests/e2e/apimachinery/test_protobuf_files.py names a directory in which k8s.io/api keeps each of
// its kinds twice: KIND.json and KIND.pb. It runs this test alone, once for each release.
TEST_CASE("protobuf encoding matches Kubernetes' libraries", "[.files]") {
  const char* directory = std::getenv("SKIFF_PROTOBUF_FILES");
  const char* release = std::getenv("SKIFF_PROTOBUF_RELEASE");
  REQUIRE((directory != nullptr && release != nullptr));
  REQUIRE(api::emulate({.release = api::parse_release(release).value()}).has_value());
  int files = 0;
  for (const auto& entry : std::filesystem::directory_iterator(directory)) {
    if (entry.path().extension() != ".pb") continue;
    Value expected =
        api::parse_json(read(std::filesystem::path(entry.path()).replace_extension(".json")))
            .value();
    const Type* type =
        protobuf::type_of(expected["apiVersion"].as_string(), expected["kind"].as_string());
    if (type == nullptr) continue;  // an alpha or a beta kind
    ++files;
    INFO(entry.path().filename().string());
    std::vector<std::string> unknown;
    REQUIRE(api::decode(*type, expected, &unknown).has_value());
    CHECK(unknown == std::vector<std::string>());
    auto doc = protobuf::parse_body(read(entry.path()));
    INFO((doc ? "" : doc.error().message));
    REQUIRE(doc.has_value());
    REQUIRE(api::decode(*type, *doc, nullptr).has_value());
    INFO(api::test::difference(api::to_json(expected), api::to_json(*doc)));
    CHECK(api::to_json(*doc) == api::to_json(expected));
    auto back = protobuf::parse_body(http::join(protobuf::write_body(api::Object::make(expected))));
    REQUIRE(back.has_value());
    REQUIRE(api::decode(*type, *back, nullptr).has_value());
    CHECK(api::to_json(*back) == api::to_json(expected));
  }
  CHECK(files > 50);
}

}  // namespace skiff::apiserver::protobuf_kinds_test

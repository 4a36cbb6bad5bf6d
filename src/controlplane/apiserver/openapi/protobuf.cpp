#include "openapi/protobuf.hpp"

#include <span>

#include "serializer/protobuf_writer.hpp"

namespace skiff::apiserver::openapi {
namespace {

using api::Member;
using api::Value;

enum class Form : std::uint8_t {
  text,
  boolean,
  integer,
  number,
  any,             // any value, as YAML
  any_list,        // a list of them
  message,         // also a list of them
  named,           // an object whose members are messages of one type
  schema_or_flag,  // additionalProperties
  scalar,          // a default in v3, which has no form for lists and objects
  parameter,       // of v2
};

struct Message;

// Maps a JSON member to a protobuf field. Lists are repeated fields.
struct Row {
  std::string_view name;
  std::uint32_t number;
  Form form = Form::text;
  const Message* message = nullptr;
  std::uint32_t wrapper_field = 0;         // if not 0, the field of a wrapper message
  std::uint32_t member_wrapper_field = 0;  // the same for each member of Form::named
};

struct Message {
  std::span<const Row> rows;
  std::uint32_t extensions = 0;  // field number of the x-... extensions
  bool or_reference = false;     // it is field 1 of a message whose field 2 is a $ref
};

extern const Message kSchema;
constexpr Row kSchemaRows[] = {
    {"$ref", 1},
    {"format", 2},
    {"title", 3},
    {"description", 4},
    {"default", 5, Form::any},
    {"multipleOf", 6, Form::number},
    {"maximum", 7, Form::number},
    {"exclusiveMaximum", 8, Form::boolean},
    {"minimum", 9, Form::number},
    {"exclusiveMinimum", 10, Form::boolean},
    {"maxLength", 11, Form::integer},
    {"minLength", 12, Form::integer},
    {"pattern", 13},
    {"maxItems", 14, Form::integer},
    {"minItems", 15, Form::integer},
    {"uniqueItems", 16, Form::boolean},
    {"maxProperties", 17, Form::integer},
    {"minProperties", 18, Form::integer},
    {"required", 19},
    {"enum", 20, Form::any_list},
    {"additionalProperties", 21, Form::schema_or_flag, &kSchema},
    {"type", 22, Form::text, nullptr, 1},
    {"items", 23, Form::message, &kSchema, 1},
    {"allOf", 24, Form::message, &kSchema},
    {"properties", 25, Form::named, &kSchema, 1},
    {"readOnly", 27, Form::boolean},
    {"example", 30, Form::any},
};
const Message kSchema{kSchemaRows, 31};

constexpr Row kBodyRows[] = {{"description", 1},
                             {"name", 2},
                             {"in", 3},
                             {"required", 4, Form::boolean},
                             {"schema", 5, Form::message, &kSchema}};
constexpr Message kBody{kBodyRows, 6};
constexpr Row kQueryRows[] = {
    {"required", 1, Form::boolean},    {"in", 2}, {"description", 3}, {"name", 4}, {"type", 6},
    {"uniqueItems", 20, Form::boolean}};
constexpr Message kQuery{kQueryRows, 23};
constexpr Row kPathRows[] = {
    {"required", 1, Form::boolean},    {"in", 2}, {"description", 3}, {"name", 4}, {"type", 5},
    {"uniqueItems", 19, Form::boolean}};
constexpr Message kPath{kPathRows, 22};

constexpr Row kResponseRows[] = {{"description", 1}, {"schema", 2, Form::message, &kSchema, 1}};
constexpr Message kResponse{kResponseRows, 5};
constexpr Row kOperationRows[] = {
    {"tags", 1},
    {"summary", 2},
    {"description", 3},
    {"operationId", 5},
    {"produces", 6},
    {"consumes", 7},
    {"schemes", 10},
    {"responses", 9, Form::named, &kResponse, 1, 1},
    {"parameters", 8, Form::parameter},
};
constexpr Message kOperation{kOperationRows, 13};
constexpr Row kItemRows[] = {
    {"get", 2, Form::message, &kOperation},     {"put", 3, Form::message, &kOperation},
    {"post", 4, Form::message, &kOperation},    {"delete", 5, Form::message, &kOperation},
    {"options", 6, Form::message, &kOperation}, {"head", 7, Form::message, &kOperation},
    {"patch", 8, Form::message, &kOperation},   {"parameters", 9, Form::parameter}};
constexpr Message kItem{kItemRows, 10};

constexpr Row kInfoRows[] = {{"title", 1}, {"version", 2}, {"description", 3}};
constexpr Message kInfo{kInfoRows, 7};
constexpr Row kSecurityRows[] = {{"type", 1}, {"name", 2}, {"in", 3}, {"description", 4}};
constexpr Message kSecurity{kSecurityRows, 5};
constexpr Row kDocumentRows[] = {{"swagger", 1},
                                 {"info", 2, Form::message, &kInfo},
                                 {"paths", 8, Form::named, &kItem, 2},
                                 {"definitions", 9, Form::named, &kSchema, 1},
                                 {"securityDefinitions", 13, Form::named, &kSecurity, 1, 2}};
constexpr Message kDocument{kDocumentRows, 16};

namespace v3 {

constexpr Row kExternalDocsRows[] = {{"description", 1}, {"url", 2}};
constexpr Message kExternalDocs{kExternalDocsRows, 3};
extern const Message kSchema, kInlineSchema;
constexpr Row kSchemaRows[] = {
    {"nullable", 1, Form::boolean},
    {"readOnly", 3, Form::boolean},
    {"externalDocs", 6, Form::message, &kExternalDocs},
    {"example", 7, Form::any},
    {"title", 9},
    {"multipleOf", 10, Form::number},
    {"maximum", 11, Form::number},
    {"exclusiveMaximum", 12, Form::boolean},
    {"minimum", 13, Form::number},
    {"exclusiveMinimum", 14, Form::boolean},
    {"maxLength", 15, Form::integer},
    {"minLength", 16, Form::integer},
    {"pattern", 17},
    {"maxItems", 18, Form::integer},
    {"minItems", 19, Form::integer},
    {"uniqueItems", 20, Form::boolean},
    {"maxProperties", 21, Form::integer},
    {"minProperties", 22, Form::integer},
    {"required", 23},
    {"enum", 24, Form::any_list},
    {"type", 25},
    {"allOf", 26, Form::message, &kSchema},
    {"oneOf", 27, Form::message, &kSchema},
    {"anyOf", 28, Form::message, &kSchema},
    {"not", 29, Form::message, &kInlineSchema},
    {"items", 30, Form::message, &kSchema, 1},
    {"properties", 31, Form::named, &kSchema, 1},
    {"additionalProperties", 32, Form::schema_or_flag, &kSchema},
    {"default", 33, Form::scalar},
    {"description", 34},
    {"format", 35},
};
const Message kSchema{kSchemaRows, 36, true}, kInlineSchema{kSchemaRows, 36};

constexpr Row kMediaTypeRows[] = {{"schema", 1, Form::message, &kSchema}};
constexpr Message kMediaType{kMediaTypeRows, 5};
constexpr Row kParameterRows[] = {{"name", 1},
                                  {"in", 2},
                                  {"description", 3},
                                  {"required", 4, Form::boolean},
                                  {"schema", 10, Form::message, &kSchema}};
constexpr Message kParameter{kParameterRows, 14, true};
constexpr Row kBodyRows[] = {{"description", 1},
                             {"content", 2, Form::named, &kMediaType, 1},
                             {"required", 3, Form::boolean}};
constexpr Message kBody{kBodyRows, 4, true};
constexpr Row kResponseRows[] = {{"description", 1}, {"content", 3, Form::named, &kMediaType, 1}};
constexpr Message kResponse{kResponseRows, 5, true};
constexpr Row kOperationRows[] = {{"tags", 1},
                                  {"summary", 2},
                                  {"description", 3},
                                  {"operationId", 5},
                                  {"parameters", 6, Form::message, &kParameter},
                                  {"requestBody", 7, Form::message, &kBody},
                                  {"responses", 8, Form::named, &kResponse, 2}};
constexpr Message kOperation{kOperationRows, 13};
constexpr Row kItemRows[] = {
    {"get", 4, Form::message, &kOperation},     {"put", 5, Form::message, &kOperation},
    {"post", 6, Form::message, &kOperation},    {"delete", 7, Form::message, &kOperation},
    {"options", 8, Form::message, &kOperation}, {"head", 9, Form::message, &kOperation},
    {"patch", 10, Form::message, &kOperation},  {"parameters", 13, Form::message, &kParameter}};
constexpr Message kItem{kItemRows, 14};

constexpr Row kInfoRows[] = {{"title", 1}, {"description", 2}, {"version", 6}};
constexpr Message kInfo{kInfoRows, 7};
constexpr Row kSecurityRows[] = {{"type", 1}, {"description", 2}, {"name", 3}, {"in", 4}};
constexpr Message kSecurity{kSecurityRows, 9, true};
constexpr Row kComponentsRows[] = {{"schemas", 1, Form::named, &kSchema, 1},
                                   {"securitySchemes", 7, Form::named, &kSecurity, 1}};
constexpr Message kComponents{kComponentsRows, 10};
constexpr Row kDocumentRows[] = {{"openapi", 1},
                                 {"info", 2, Form::message, &kInfo},
                                 {"paths", 4, Form::named, &kItem, 1},
                                 {"components", 5, Form::message, &kComponents}};
constexpr Message kDocument{kDocumentRows, 9};

}  // namespace v3

// Recursion follows documents that this server made, or schemas whose depth it has bounded.
class DocumentWriter {
 public:
  explicit DocumentWriter(YamlCache& cache) : yaml_by_json_(cache) {}

  void message(const Message& m, const Value& v) {
    if (!m.or_reference) return fields(m, v);
    const Value* reference = v.find("$ref");
    if (reference == nullptr) return out_.message(1, [&] { fields(m, v); });
    out_.message(2, [&] { out_.bytes(1, reference->as_string()); });
  }
  http::Buffers take() { return out_.take(); }

 private:
  void fields(const Message& m, const Value& v) {
    for (const auto& [name, content] : v.members()) {
      const std::string_view key = name;
      if (key.starts_with("x-")) {
        out_.message(m.extensions, [&] {
          out_.bytes(1, key);
          any(2, content);
        });
      } else if (const auto row = std::ranges::find(m.rows, key, &Row::name); row != m.rows.end()) {
        member(*row, content);
      }
    }
  }

  void member(const Row& row, const Value& v) {
    if (row.wrapper_field == 0) return values(row, row.number, v);
    out_.message(row.number, [&] { values(row, row.wrapper_field, v); });
  }

  void values(const Row& row, std::uint32_t number, const Value& v) {
    if (row.form == Form::named) {
      for (const Member& m : v.members()) {
        out_.message(number, [&] {
          out_.bytes(1, m.name);
          out_.message(2, [&] {
            if (row.member_wrapper_field == 0) return message(*row.message, m.value);
            out_.message(row.member_wrapper_field, [&] { message(*row.message, m.value); });
          });
        });
      }
    } else if (v.is_array() && row.form != Form::any && row.form != Form::scalar) {
      for (const Value& item : v.items()) value(row, number, item);
    } else {
      value(row, number, v);
    }
  }

  void value(const Row& row, std::uint32_t number, const Value& v) {
    switch (row.form) {
      case Form::text:
        return out_.bytes(number, v.as_string());
      case Form::boolean:
        return out_.integer(number, v.as_bool() ? 1 : 0);
      case Form::integer:
        return out_.integer(number, static_cast<std::uint64_t>(v.as_int()));
      case Form::number:
        return out_.real(number, v.as_double());
      case Form::any:
      case Form::any_list:
        return any(number, v);
      case Form::message:
        return out_.message(number, [&] { message(*row.message, v); });
      case Form::schema_or_flag:
        return out_.message(number, [&] {
          if (v.is_bool()) return out_.integer(2, v.as_bool() ? 1 : 0);
          out_.message(1, [&] { message(*row.message, v); });
        });
      case Form::scalar:
        return out_.message(number, [&] { scalar(v); });
      case Form::parameter:
        return parameter(number, v);
      case Form::named:
        return;  // done by values()
    }
  }

  void any(std::uint32_t number, const Value& v) {
    // Starting a YAML writer takes long, and most values recur.
    const auto [known, added] = yaml_by_json_.try_emplace(api::to_json(v));
    if (added) known->second = api::to_yaml(v);
    out_.message(number, [&] { out_.bytes(2, known->second); });
  }

  void scalar(const Value& v) {
    if (v.is_number()) out_.real(1, v.as_double());
    if (v.is_bool()) out_.integer(2, v.as_bool() ? 1 : 0);
    if (v.is_string()) out_.bytes(3, v.as_string());
  }

  // Which message a parameter is depends on its location in the request.
  void parameter(std::uint32_t number, const Value& v) {
    const auto& in = v["in"].as_string();
    out_.message(number, [&] {
      out_.message(1, [&] {
        if (in == "body") return out_.message(1, [&] { message(kBody, v); });
        out_.message(2, [&] {
          const bool path = in == "path";
          out_.message(path ? 4 : 3, [&] { message(path ? kPath : kQuery, v); });
        });
      });
    });
  }

  protobuf::Writer out_;
  YamlCache& yaml_by_json_;
};

}  // namespace

http::Buffers to_protobuf(Dialect dialect, const Value& document, YamlCache& cache) {
  DocumentWriter writer(cache);
  writer.message(dialect == Dialect::v2 ? kDocument : v3::kDocument, document);
  return writer.take();
}

}  // namespace skiff::apiserver::openapi

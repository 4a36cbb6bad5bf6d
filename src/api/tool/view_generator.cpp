// Generates the typed views of API objects that skiff/api/view.hpp describes.
#include <cctype>
#include <set>

#include "schema_compiler.hpp"

namespace skiff::api::tool {
namespace {

const std::map<std::string, std::string> kScalars = {
    {"string", "std::string"},    {"bytes", "std::string"},    {"time", "std::string"},
    {"microtime", "std::string"}, {"duration", "std::string"}, {"bool", "bool"},
    {"int32", "std::int64_t"},    {"int64", "std::int64_t"},   {"number", "double"},
    {"quantity", "Value"},        {"intstr", "Value"},         {"any", "Value"}};

// Keywords, and macros of the C library.
const std::set<std::string> kReserved = {"bool",      "continue", "default",  "enum",  "int",
                                         "namespace", "not",      "operator", "stdin", "template"};

// "hostIPC" is host_ipc, "podCIDRs" pod_cidrs, "externalTrafficPolicy" external_traffic_policy.
std::string snake_case(const std::string& name) {
  auto is_lower = [&](std::size_t i) { return i < name.size() && std::islower(name[i]) != 0; };
  std::string out;
  for (std::size_t i = 0; i < name.size(); ++i) {
    if (name[i] == '$') continue;
    if (i > 0 && std::isupper(name[i]) != 0) {
      const bool plural = name[i + 1] == 's' && !is_lower(i + 2);
      if (std::isupper(name[i - 1]) == 0 || (is_lower(i + 1) && !plural)) out += '_';
    }
    out += name[i] == '-' ? '_' : static_cast<char>(std::tolower(name[i]));
  }
  return out;
}

// "client auth" is kClientAuth.
std::string constant_name(const std::string& value) {
  if (value.empty()) return "kUnset";
  if (value == "*") return "kAny";
  std::string out = "k";
  bool word_starts = true;
  for (const char c : value) {
    if (c == '+') out += "Plus";
    if (std::isalnum(c) != 0) out += word_starts ? static_cast<char>(std::toupper(c)) : c;
    word_starts = std::isalnum(c) == 0;
  }
  return out;
}

class ViewGenerator {
 public:
  ViewGenerator(const Schema& schema, std::string package)
      : schema_(schema), package_(std::move(package)) {}

  std::string run() {
    for (const auto& [name, values] : schema_.enums) {
      if (name.starts_with(package_ + ".")) add_enum(name.substr(package_.size() + 1), values);
    }
    for (const TypeDef& type : schema_.types) {
      if (type.package == package_) add_type(type);
    }
    std::string out =
        "// Generated from src/api/schema. Do not edit.\n#pragma once\n\n#include "
        "\"skiff/api/view.hpp\"\n";
    for (const auto& other : imports_) out += "#include \"skiff/api/views/" + other + ".hpp\"\n";
    return out + "\nnamespace skiff::api::" + namespace_of(package_) + " {\n\n" + declarations_ +
           classes_ + "\n" + definitions_ + "\n}\n";
  }

 private:
  // The names under which Go programs import these packages: corev1, metav1, autoscalingv2.
  std::string namespace_of(const std::string& package) const {
    const std::string& prefix = schema_.packages.at(package).definition_prefix;
    return package.substr(0, package.find('_')) + prefix.substr(prefix.rfind('.') + 1);
  }

  std::string cpp_type(const FieldDef& field, const std::string& text) {
    if (text.starts_with("[]")) return "ListView<" + cpp_type(field, text.substr(2)) + ">";
    if (text.starts_with("{"))
      return "MapView<" + cpp_type(field, text.substr(1, text.size() - 2)) + ">";
    if (text.starts_with("any<")) return "Value";
    if (auto scalar = kScalars.find(text); scalar != kScalars.end()) return scalar->second;
    const std::string full = schema_.resolve(field.package, text, field.where);
    const std::string package = full.substr(0, full.find('.'));
    std::string name = full.substr(package.size() + 1);
    if (package == package_) return name;
    imports_.insert(package);
    return namespace_of(package) + "::" + name;
  }

  void add_enum(const std::string& name, const std::vector<std::string>& values) {
    classes_ += "\nstruct " + name + " : EnumView<" + name + "> {\n  using EnumView::EnumView;\n";
    for (const std::string& value : values) {
      classes_ += "  static constexpr Constant " + constant_name(value) + "{\"" + value + "\"};\n";
    }
    classes_ += "};\n";
  }

  // Accessors are defined after all classes, because types refer to each other in any order.
  void add_type(const TypeDef& type) {
    declarations_ += "struct " + type.name + ";\n";
    classes_ += "\nstruct " + type.name + " : View {\n  using View::View;\n";
    for (const FieldDef& field : type.fields) {
      const std::string name = snake_case(field.name);
      const std::string accessor = name + (kReserved.contains(name) ? "_" : "") + "() const";
      const std::string member = "json()[\"" + field.name + "\"]";
      const std::string cpp = cpp_type(field, field.type);
      const bool by_reference = cpp == "Value" || cpp == "std::string";
      const std::string result = by_reference ? "const " + cpp + "&" : cpp;
      const std::string read =
          by_reference || kScalars.contains(field.type) ? "read_as<" + cpp + ">" : cpp;
      classes_ += "  " + result + " " + accessor + ";\n";
      if (field.pointer)
        classes_ += "  bool has_" + name + "() const { return !" + member + ".is_null(); }\n";
      definitions_ += "inline " + result + " " + type.name + "::" + accessor + " { return " + read +
                      "(" + member + "); }\n";
    }
    classes_ += "};\n";
  }

  const Schema& schema_;
  std::string package_;
  std::set<std::string> imports_;
  std::string declarations_;
  std::string classes_;
  std::string definitions_;
};

}  // namespace

std::string generate_views(const Schema& schema, const std::string& package) {
  return ViewGenerator(schema, package).run();
}

}  // namespace skiff::api::tool

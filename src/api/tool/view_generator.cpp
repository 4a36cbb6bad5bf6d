// Generates the typed views and editors that skiff/api/view.hpp and skiff/api/editor.hpp describe.
#include <algorithm>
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
const std::set<std::string> kReserved = {"bool",   "continue",  "default", "enum",
                                         "int",    "namespace", "not",     "operator",
                                         "stderr", "stdin",     "stdout",  "template"};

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

// The names under which Go programs import these packages: corev1, metav1, autoscalingv2.
std::string namespace_of(const Schema& schema, const std::string& package) {
  const std::string& prefix = schema.packages.at(package).definition_prefix;
  return package.substr(0, package.find('_')) + prefix.substr(prefix.rfind('.') + 1);
}

std::string accessor_name(const FieldDef& field) {
  const std::string name = snake_case(field.name);
  return name + (kReserved.contains(name) ? "_" : "");
}

// Maps field types to C++ types, and records the packages that they come from.
class TypeNames {
 public:
  TypeNames(const Schema& schema, std::string package)
      : schema_(schema), package_(std::move(package)) {}

  std::string cpp_type(const FieldDef& field, const std::string& text) {
    if (text.starts_with("[]")) return "ListView<" + cpp_type(field, text.substr(2)) + ">";
    if (text.starts_with("{"))
      return "MapView<" + cpp_type(field, text.substr(1, text.size() - 2)) + ">";
    if (text.starts_with("any<")) return "Value";
    if (auto scalar = kScalars.find(text); scalar != kScalars.end()) return scalar->second;
    const std::string full = schema_.resolve(field.package, text, field.where);
    const std::string package = full.substr(0, full.find('.'));
    if (package != package_) imports_.insert(package);
    return namespace_of(schema_, package) + "::" + full.substr(package.size() + 1);
  }

  // The generated header of `package` in `directory`, below skiff/.
  std::string header_of(const std::string& package, const std::string& directory) const {
    return schema_.packages.at(package).module + "/" + directory + "/" + package;
  }

  // The start of a header that includes `headers`, and the imported packages from `directory`.
  std::string preamble(std::vector<std::string> headers, const std::string& directory) const {
    for (const std::string& other : imports_) headers.push_back(header_of(other, directory));
    std::string out = "// Generated from a .schema file. Do not edit.\n#pragma once\n\n";
    for (const std::string& header : headers) out += "#include \"skiff/" + header + ".hpp\"\n";
    return out;
  }

 private:
  const Schema& schema_;
  std::string package_;
  std::set<std::string> imports_;
};

class ViewGenerator {
 public:
  ViewGenerator(const Schema& schema, std::string package)
      : schema_(schema), package_(std::move(package)), names_(schema, package_) {}

  std::string run() {
    for (const auto& [name, values] : schema_.enums) {
      if (name.starts_with(package_ + ".")) add_enum(name.substr(package_.size() + 1), values);
    }
    for (const TypeDef& type : schema_.types) {
      if (type.package == package_) add_type(type);
    }
    return names_.preamble({"api/view"}, "views") +
           "\nnamespace skiff::api::" + namespace_of(schema_, package_) + " {\n\n" + declarations_ +
           classes_ + "\n" + definitions_ + "\n}\n";
  }

 private:
  void add_enum(const std::string& name, const std::vector<std::string>& values) {
    classes_ += "\nstruct " + name + " : EnumView<" + name + "> {\n  using EnumView::EnumView;\n";
    for (const std::string& value : values) {
      classes_ += "  static constexpr Constant " + constant_name(value) + "{\"" + value + "\"};\n";
    }
    classes_ += "};\n";
  }

  static bool has_object_meta(const TypeDef& type) {
    return std::ranges::any_of(type.fields, [](const FieldDef& field) {
      return field.name == "metadata" && field.type.ends_with("ObjectMeta");
    });
  }

  void add_resource_name(const TypeDef& type) {
    for (const ResourceDef& resource : schema_.resources) {
      if (resource.package != package_ || resource.kind != type.name) continue;
      const Package& package = schema_.packages.at(package_);
      const std::string group = package.group == "core" ? "" : package.group;
      const std::string api_version = (group.empty() ? "" : group + "/") + package.version;
      classes_ += "  static constexpr ResourceName kResource{";
      for (const std::string& text : {group, package.version, resource.plural, type.name}) {
        classes_ += '"' + text + "\", ";
      }
      classes_ += '"' + api_version + "\"};\n";
    }
  }

  // Accessors are defined after all classes, because types refer to each other in any order.
  void add_type(const TypeDef& type) {
    declarations_ += "struct " + type.name + ";\n";
    const std::string base = has_object_meta(type) ? "ObjectView" : "View";
    classes_ +=
        "\nstruct " + type.name + " : " + base + " {\n  using " + base + "::" + base + ";\n";
    add_resource_name(type);
    for (const FieldDef& field : type.fields) {
      if (field.repeated) continue;
      const std::string name = snake_case(field.name);
      const std::string accessor = accessor_name(field) + "() const";
      const std::string member = "json()[\"" + field.name + "\"]";
      const std::string cpp = names_.cpp_type(field, field.type);
      const bool by_reference = cpp == "Value" || cpp == "std::string";
      const std::string result = !by_reference    ? cpp
                                 : cpp == "Value" ? "const Value&"
                                                  : "const String&";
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
  TypeNames names_;
  std::string declarations_;
  std::string classes_;
  std::string definitions_;
};

// Setters and accessors are templates, so that the compiler only parses those that are not called.
std::string editor_members(TypeNames& names, const Schema& schema, const FieldDef& field) {
  const std::string name = snake_case(field.name);
  const std::string key = '"' + field.name + '"';
  const std::string cpp = names.cpp_type(field, field.type);
  std::string out = "  template <FieldValue<" + cpp + "> U> Editor set_" + name +
                    "(U&& value) const { assign(" + key +
                    ", static_cast<U&&>(value)); return *this; }\n" + "  void clear_" + name +
                    "() const { json().erase(" + key + "); }\n";
  const auto accessor = [&](const std::string& editor, const std::string& type,
                            const std::string& arguments) {
    return "  template <std::same_as<" + type + "> T = " + type + "> " + editor + "<T> " +
           accessor_name(field) + "() const { return " + editor + "<T>(" + arguments + "); }\n";
  };
  if (field.type.starts_with("[]")) {
    out += accessor("ListEditor", names.cpp_type(field, field.type.substr(2)), "json(), " + key);
  } else if (field.type.starts_with("{")) {
    const std::string element = field.type.substr(1, field.type.size() - 2);
    out += accessor("MapEditor", names.cpp_type(field, element), "json(), " + key);
  } else if (cpp != "Value" && !kScalars.contains(field.type) &&
             schema.type_index.contains(schema.resolve(field.package, field.type, field.where))) {
    out += accessor("api::Editor", cpp, "json().member(" + key + ")");
  }
  return out;
}

}  // namespace

std::string generate_views(const Schema& schema, const std::string& package) {
  return ViewGenerator(schema, package).run();
}

std::string generate_editors(const Schema& schema, const std::string& package) {
  TypeNames names(schema, package);
  std::string classes;
  for (const TypeDef& type : schema.types) {
    if (type.package != package) continue;
    const std::string view = namespace_of(schema, package) + "::" + type.name;
    classes += "\ntemplate <>\nstruct Editor<" + view + "> : StructEditor {\n" +
               "  using StructEditor::StructEditor;\n  " + view + " view() const { return " + view +
               "(json()); }\n";
    for (const FieldDef& field : type.fields)
      if (!field.repeated) classes += editor_members(names, schema, field);
    classes += "};\n";
  }
  return names.preamble({"api/editor", names.header_of(package, "views")}, "editors") +
         "\nnamespace skiff::api {\n" + classes + "\n}\n";
}

}  // namespace skiff::api::tool

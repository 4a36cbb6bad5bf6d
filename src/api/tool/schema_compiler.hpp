// The schema compiler's representation of schema files (src/api/schema/README.md).
#pragma once

#include <limits>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::api::tool {

// A mistake in a schema file; what() names the file and line.
struct SchemaError : std::exception {
  explicit SchemaError(std::string m) : message(std::move(m)) {}
  const char* what() const noexcept override { return message.c_str(); }
  std::string message;
};

// The tokens of one line. Parentheses belong to the preceding name: `map(name kind)` is one token.
struct Line {
  std::string file;
  int number = 0;
  bool indented = false;
  std::vector<std::string> tokens;
  std::string text;  // of a `-- description` line
};

// The Kubernetes releases that have something, as minor versions. Both ends are included.
struct Releases {
  int first = 0;
  int last = std::numeric_limits<int>::max();

  bool contains(int minor) const { return first <= minor && minor <= last; }
};

struct FieldDef {
  std::string name;
  std::string type;  // as written, without `?` and `!`
  bool pointer = false;
  bool always = false;
  bool inlined = false;
  bool repeated = false;  // declared before, for earlier releases
  int number = 0;
  int embedded_in[2] = {0, 0};
  std::map<std::string, std::string> attributes;  // `min(0)` -> {"min", "0"}
  std::string description;
  std::string package;  // names in `type` are looked up here
  Releases releases;
  Releases optional_in;  // limits the attribute `optional`
  std::string where;
};

struct TypeDef {
  std::string package;
  std::string name;
  bool atomic = false;
  std::string description;
  std::vector<FieldDef> fields;
  std::string where;
  Releases releases = {};
};

struct SubDef {
  std::string name;
  std::string kind;
  std::string type;  // empty: no document
  std::vector<std::string> verbs;
  Releases releases = {};
};

struct ColumnDef {
  std::string name;
  std::string type;
  std::string format;
  bool wide = false;
};

struct ResourceDef {
  std::string package;
  std::string plural;
  std::string kind;
  bool namespaced = false;
  std::map<std::string, std::string> attributes;
  std::vector<SubDef> subresources;
  std::vector<ColumnDef> columns;
  std::string where;
  Releases releases = {};
};

struct Package {
  std::string name;
  std::string definition_prefix;
  std::string group;  // "core" for the group without a name
  std::string version;
  std::string module = "api";  // its headers are below skiff/MODULE/
};

struct Schema {
  std::vector<int> releases;  // minor versions, ascending
  std::map<std::string, Package> packages;
  std::map<std::string, std::vector<std::string>> enums;  // by "package.Name"
  std::map<std::string, std::size_t> type_index;          // by "package.Name"
  std::vector<TypeDef> types;
  std::vector<ResourceDef> resources;

  // "package.Name" for a name used in `package`; throws when there is no such type or enum.
  std::string resolve(const std::string& package, const std::string& name,
                      const std::string& where) const;
};

// Reads files in the order given, which is the order of discovery.
Schema parse(const std::vector<std::string>& files);
// Replaces inlined members by those of the type they name, and adds list types.
void expand(Schema& schema);
// The tables of all releases as C++.
std::string generate(const Schema& schema);
// The header with the typed views of one package.
std::string generate_views(const Schema& schema, const std::string& package);
// The header with the typed editors of one package.
std::string generate_editors(const Schema& schema, const std::string& package);

// Splits `a b(c d) "e f"` at spaces outside parentheses and quotes.
std::vector<std::string> split_tokens(std::string_view text);

}  // namespace skiff::api::tool

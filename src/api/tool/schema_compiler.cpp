// The schema compiler runs at build time. It turns the schema files into C++ tables, and into one
// header of typed views for each package.
#include "schema_compiler.hpp"

#include <cstdio>
#include <fstream>

namespace {

void write_file(const std::string& path, const std::string& text) {
  std::ofstream out(path);
  out << text;
  out.close();
  if (!out) throw skiff::api::tool::SchemaError("failed to write " + path);
}

}  // namespace

int main(int argc, char** argv) {
  using namespace skiff::api::tool;
  if (argc < 4) {
    std::fputs("usage: schema_compiler TABLES_FILE VIEWS_DIRECTORY SCHEMA...\n", stderr);
    return 1;
  }
  try {
    Schema schema = parse({argv + 3, argv + argc});
    expand(schema);
    write_file(argv[1], generate(schema));
    for (const auto& [name, package] : schema.packages) {
      write_file(std::string(argv[2]) + "/" + name + ".hpp", generate_views(schema, name));
    }
  } catch (const std::exception& e) {
    std::fprintf(stderr, "schema_compiler: %s\n", e.what());
    return 1;
  }
  return 0;
}

// The schema compiler runs at build time. It turns the schema files into C++ tables, and into
// headers of typed views and editors for each package. Unserved packages and those of features get
// no tables.
#include "schema_compiler.hpp"

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <sstream>

namespace skiff::api::tool {
namespace {

// An unchanged file keeps its timestamp, so that the code that includes it is not recompiled.
void write_file(const std::string& path, const std::string& text) {
  std::ostringstream previous;
  previous << std::ifstream(path).rdbuf();
  if (previous.str() == text) return;
  std::ofstream out(path);
  out << text;
  out.close();
  if (!out) throw SchemaError("failed to write " + path);
}

void write_headers(const Schema& schema, const std::string& module, const std::string& directory) {
  for (const auto& [name, package] : schema.packages) {
    if (package.module != module) continue;
    write_file(directory + "/views/" + name + ".hpp", generate_views(schema, name));
    write_file(directory + "/editors/" + name + ".hpp", generate_editors(schema, name));
  }
}

using Files = std::vector<std::string>;

void compile_api(const std::string& tables_file, const std::string& directory, Files files,
                 const Files& unserved) {
  Schema served = parse(files);
  expand(served);
  write_file(tables_file, generate(served));

  files.insert(files.end(), unserved.begin(), unserved.end());
  Schema all = parse(files);
  expand(all);
  write_headers(all, "api", directory);
}

void compile_feature(const std::string& feature, const std::string& directory, const Files& own,
                     Files imports) {
  const Schema imported = parse(imports);
  imports.insert(imports.end(), own.begin(), own.end());
  Schema all = parse(imports);
  expand(all);
  for (auto& [name, package] : all.packages) {
    if (!imported.packages.contains(name)) package.module = feature;
  }
  write_headers(all, feature, directory);
}

}  // namespace
}  // namespace skiff::api::tool

int main(int argc, char** argv) {
  using namespace skiff::api::tool;
  const bool is_feature = argc > 1 && std::string_view(argv[1]) == "--feature";
  const Files files(argv + std::min(argc, is_feature ? 4 : 3), argv + argc);
  const auto separator = std::ranges::find(files, is_feature ? "--imports" : "--unserved");
  if (separator == files.end()) {
    std::fputs(
        "usage: schema_compiler TABLES_FILE HEADER_DIRECTORY SCHEMA... --unserved SCHEMA...\n"
        "       schema_compiler --feature FOLDER HEADER_DIRECTORY SCHEMA... --imports SCHEMA...\n",
        stderr);
    return 1;
  }
  try {
    const Files before(files.begin(), separator), after(separator + 1, files.end());
    if (is_feature) {
      compile_feature(argv[2], argv[3], before, after);
    } else {
      compile_api(argv[1], argv[2], before, after);
    }
  } catch (const std::exception& e) {
    std::fprintf(stderr, "schema_compiler: %s\n", e.what());
    return 1;
  }
  return 0;
}

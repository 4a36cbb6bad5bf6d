// The schema compiler runs at build time. It turns the schema files into C++ tables, and into
// headers of typed views and editors for each package. Unserved packages get no tables.
#include "schema_compiler.hpp"

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <sstream>

namespace {

// An unchanged file keeps its timestamp, so that the code that includes it is not recompiled.
void write_file(const std::string& path, const std::string& text) {
  std::ostringstream previous;
  previous << std::ifstream(path).rdbuf();
  if (previous.str() == text) return;
  std::ofstream out(path);
  out << text;
  out.close();
  if (!out) throw skiff::api::tool::SchemaError("failed to write " + path);
}

}  // namespace

int main(int argc, char** argv) {
  using namespace skiff::api::tool;
  std::vector<std::string> files(argv + std::min(argc, 3), argv + argc);
  const auto separator = std::ranges::find(files, "--unserved");
  if (separator == files.end()) {
    std::fputs(
        "usage: schema_compiler TABLES_FILE HEADER_DIRECTORY SCHEMA... --unserved SCHEMA...\n",
        stderr);
    return 1;
  }
  try {
    Schema served = parse({files.begin(), separator});
    expand(served);
    write_file(argv[1], generate(served));

    files.erase(separator);
    Schema all = parse(files);
    expand(all);
    const std::string directory = argv[2];
    for (const auto& [name, package] : all.packages) {
      write_file(directory + "/views/" + name + ".hpp", generate_views(all, name));
      write_file(directory + "/editors/" + name + ".hpp", generate_editors(all, name));
    }
  } catch (const std::exception& e) {
    std::fprintf(stderr, "schema_compiler: %s\n", e.what());
    return 1;
  }
  return 0;
}

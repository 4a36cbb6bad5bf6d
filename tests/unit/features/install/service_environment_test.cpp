// Tests which variables `skiff install` saves for the service.
#include "service_environment.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <filesystem>
#include <map>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::install::service_environment_test {

using Variables = std::map<std::string, std::string>;

// Returns what becomes of a file with `text` if these are the only variables.
Result<std::string> saved(const std::string& text, const Variables& variables) {
  const std::string path =
      std::filesystem::temp_directory_path() / fmt::format("skiff-env-{}", ::getpid());
  std::vector<std::string> entries;
  for (const auto& [name, value] : variables) entries.push_back(fmt::format("{}={}", name, value));
  std::vector<char*> pointers;
  for (std::string& entry : entries) pointers.push_back(entry.data());
  pointers.push_back(nullptr);
  const ScopeExit restore([&, before = std::exchange(environ, pointers.data())] {
    environ = before;
    ::unlink(path.c_str());
  });
  SKIFF_CHECK(files::write_private(path, text));
  SKIFF_CHECK(save_service_environment(path));
  return files::read(path);
}

TEST_CASE("CA variables are saved without a proxy, and with absolute paths") {
  const std::string here = std::filesystem::current_path();
  CHECK(saved("HTTPS_PROXY='p'\n", {{"SSL_CERT_FILE", "a b"}, {"SSL_CERT_DIR", "/c:d"}}).value() ==
        fmt::format("HTTPS_PROXY='p'\nSSL_CERT_DIR='/c:{0}/d'\nSSL_CERT_FILE='{0}/a b'\n", here));
}

TEST_CASE("a proxy replaces all proxy variables, and nothing else") {
  const std::string text = "# mine\nhttp_proxy=old\nNO_PROXY='a'\nAWS_REGION=r";
  CHECK(saved(text, {}).value() == text);
  CHECK(saved(text, {{"https_proxy", "new"}}).value() ==
        "# mine\nAWS_REGION=r\nHTTPS_PROXY='new'\n");
  CHECK(saved(text, {{"HTTPS_PROXY", ""}}).value() == "# mine\nAWS_REGION=r\nHTTPS_PROXY=''\n");
  CHECK(saved(text, {{"HTTPS_PROXY", "ftp://a"}}).has_error());
  CHECK(saved(text, {{"SKIFF_PLAIN_HTTP_HOSTS", "a'b"}}).has_error());
}

}  // namespace skiff::install::service_environment_test

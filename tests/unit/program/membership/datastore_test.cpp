// Tests building etcd options from flags and files.
#include <unistd.h>
#include <catch2/catch_test_macros.hpp>

#include <filesystem>
#include <fstream>

#include "skiff/program/daemon/settings.hpp"
#include "skiff/program/membership/options.hpp"

namespace datastore_test {

using namespace skiff;
using namespace skiff::membership;

TEST_CASE("etcd settings come from flags and the files that they name") {
  const std::string dir =
      std::filesystem::temp_directory_path() / ("skiff-etcd-options-" + std::to_string(::getpid()));
  std::filesystem::create_directories(dir);
  const auto file = [&](const char* name, const char* text) {
    std::ofstream(dir + "/" + name) << text;
    return dir + "/" + name;
  };
  membership::Options options;
  const std::vector<std::string> args{
      "--datastore=https://a:2379,https://b:2379",
      "--datastore-prefix=/other",
      "--datastore-cafile=" + file("ca", "CA\n"),
      "--datastore-certfile=" + file("cert", "CERT\n"),
      "--datastore-keyfile=" + file("key", "KEY\n"),
      "--datastore-user=skiff",
      "--datastore-password-file=" + file("password", " pass word\r\n")};
  REQUIRE(daemon::flags_of(options).parse(args).has_value());
  REQUIRE(options.complete({.data_dir = dir}).has_value());
  REQUIRE(options.load_files().has_value());
  CHECK(options.etcd.endpoints == std::vector<std::string>{"https://a:2379", "https://b:2379"});
  CHECK(options.etcd.prefix == "/other");
  CHECK(options.etcd.tls.ca_pem == "CA\n");
  CHECK(options.etcd.tls.identity.certificate_pem == "CERT\n");
  CHECK(options.etcd.tls.identity.key_pem == "KEY\n");
  CHECK(options.etcd.user == "skiff");
  CHECK(options.etcd.password == " pass word");
  CHECK(options.etcd.history == std::chrono::hours(1));
  file("password", "\n");
  CHECK(options.load_files().error().message.find("--datastore-password-file") == 0);
  options.etcd_files.ca = dir + "/none";
  CHECK(options.load_files().error().message.find("--datastore-cafile") == 0);
  std::filesystem::remove_all(dir);
}

}  // namespace datastore_test

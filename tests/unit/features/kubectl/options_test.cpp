#include <catch2/catch_test_macros.hpp>

#include "skiff/features/kubectl/options.hpp"

namespace options_test {

using namespace skiff;

bool accepts(const char* verb, const char* argument) {
  cmdutil::Flags flags;
  const kubectl::Options options(&flags, verb);
  const std::vector<std::string> arguments(1, argument);
  return flags.parse(arguments).has_value();
}

TEST_CASE("kubectl refuses a bad flag value while it parses the command line") {
  const struct {
    const char *verb, *good, *bad;
  } rows[] = {
      {"create", "--from-literal=a=b,c", "--from-literal==b"},
      {"create", "--tcp=80:web,443", "--tcp=80x"},
      {"create", "--rule=a/*=s:80,tls", "--rule=a/*=s:80,ssl"},
      {"create", "--serviceaccount=a:b", "--serviceaccount=a"},
      {"create", "--min-available=50%", "--min-available=99999999999"},
      {"run", "--env=A=", "--env=A"},
      {"run", "--restart=Never", "--restart=Once"},
      {"debug", "--profile=netadmin", "--profile=x"},
      {"debug", "--set-image=*=a,b=c", "--set-image=a"},
      {"autoscale", "--cpu=50%", "--cpu=half"},
      {"patch", "--type=merge", "--type=NodePort"},
      {"patch", "--patch={}", "--patch={"},
      {"get", "--sort-by=metadata.name", "--sort-by=.a["},
      {"wait", "--for=condition=Ready=false", "--for=Ready"},
      {"wait", "--for=jsonpath={.a}=b", "--for=jsonpath={.a[}=b"},
      {"events", "--types=Normal,warning", "--types=Error"},
      {"proxy", "--reject-paths=^a,b$", "--reject-paths=("},
      {"proxy", "--api-prefix=/a", "--api-prefix=a"},
  };
  for (const auto& row : rows) {
    INFO(row.good);
    CHECK(accepts(row.verb, row.good));
    CHECK_FALSE(accepts(row.verb, row.bad));
  }
}

}  // namespace options_test

// The order of the admission chain, and what NodeRestriction lets a node do to its volumes.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "cluster.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::test::admission_test {
namespace {

const std::string kConfigMaps = "/api/v1/namespaces/default/configmaps";
const std::string kMergePatch = "application/merge-patch+json";

void create(Cluster& c, const std::string& path, const std::string& body) {
  const Recorder response = c.send("POST", path, body);
  INFO(response.body);
  REQUIRE(response.status == 201);
}

// A ValidatingAdmissionPolicy that refuses the creation of every object of a core resource.
void deny_creation(Cluster& c, const std::string& resource) {
  const std::string group = "/apis/admissionregistration.k8s.io/v1/";
  create(c, group + "validatingadmissionpolicies",
         R"({"metadata":{"name":"p"},"spec":{
      "validations":[{"expression":"false","message":"by policy"}],
      "matchConstraints":{"resourceRules":[{"operations":["CREATE"],"apiGroups":[""],
      "apiVersions":["v1"],"resources":[")" +
             resource + "\"]}]}}}");
  create(c, group + "validatingadmissionpolicybindings",
         R"({"metadata":{"name":"p"},"spec":{"policyName":"p","validationActions":["Deny"]}})");
}

// Labels ConfigMaps, and refuses the one that is named "refused" after suspending.
struct ExamplePlugin final : registry::AdmissionPlugin {
  bool handles(const api::Resource& r) const override { return r.is("", "configmaps"); }
  Result<void> mutate(const registry::AdmissionRequest& request) override {
    request.object->member("metadata").member("labels").set("seen", "yes");
    return {};
  }
  Result<Verdict> validate(const registry::AdmissionRequest&) override { return Verdict::pending; }
  Task<Result<void>> validate_async(const registry::AdmissionRequest* request) override {
    co_await yield();
    if (request->name() == "refused") co_return Error{Code::forbidden, "by extension"};
    co_return Result<void>();
  }
};

apiserver::Options with_example_plugin() {
  apiserver::Options options;
  options.admission_plugins.push_back(std::make_shared<ExamplePlugin>());
  return options;
}

TEST_CASE("additional plugins run before policies, and policies before ResourceQuota") {
  Cluster c(with_example_plugin());
  const auto responds = [&](const std::string& name, const std::string& text) {
    const Recorder response =
        c.send("POST", kConfigMaps, R"({"metadata":{"name":")" + name + "\"}}");
    UNSCOPED_INFO(response.body);
    return response.body.find(text) != std::string::npos;
  };
  CHECK(responds("first", R"("seen":"yes")"));
  create(c, "/api/v1/namespaces/default/resourcequotas",
         R"({"metadata":{"name":"q"},"spec":{"hard":{"configmaps":"0"}}})");
  CHECK(responds("second", "exceeded quota"));
  deny_creation(c, "configmaps");
  CHECK(responds("second", "by policy"));
  CHECK(responds("refused", "by extension"));
}

TEST_CASE("a rule for CREATE matches an apply or a PUT that creates the object") {
  Cluster c;
  deny_creation(c, "endpoints");
  const std::string path = "/api/v1/namespaces/default/endpoints/e";
  const std::string body = R"({"apiVersion":"v1","kind":"Endpoints","metadata":{"name":"e"}})";
  for (const Recorder& response :
       {c.send("PATCH", path + "?fieldManager=m", body, "application/apply-patch+yaml"),
        c.send("PUT", path, body)}) {
    INFO(response.body);
    CHECK(response.body.find("by policy") != std::string::npos);
  }
  CHECK(c.get(path).status == 404);
}

TEST_CASE("a node may only report that the directory of its volume is used or missing") {
  Cluster c;
  const std::string before = GENERATE("null", R"("unused")", R"("missing")");
  const std::string after =
      GENERATE("null", R"("unused")", R"("missing")", R"("")", R"("Missing")", R"("/etc")");
  INFO(before << " to " << after);
  create(c, "/api/v1/persistentvolumes", R"({"metadata":{"name":"v","labels":{"skiff.io/node":"n"}},
      "spec":{"capacity":{"storage":"1Gi"},"accessModes":["ReadWriteOnce"],"hostPath":{"path":"/v"}}})");
  const auto annotate = [](const std::string& value) {
    return R"({"metadata":{"annotations":{"skiff.io/directory":)" + value + "}}}";
  };
  const std::string volume = "/api/v1/persistentvolumes/v";
  REQUIRE(c.send("PATCH", volume, annotate(before), kMergePatch).status == 200);
  const Recorder changed = c.send("PATCH", volume + "?dryRun=All", annotate(after), kMergePatch);
  Call call{.method = "PUT", .target = volume, .body = changed.body};
  call.headers.add("Content-Type", "application/json");
  call.headers.add("Impersonate-User", "system:node:n");
  call.headers.add("Impersonate-Group", "system:nodes");
  const Recorder response = c.send_request(std::move(call));
  INFO(response.body);
  const bool allowed = after == before || after == "null" || after == R"("missing")";
  CHECK(response.status == (allowed ? 200 : 403));
  if (!allowed) CHECK(response.body.find("a node may only update") != std::string::npos);
}

}  // namespace
}  // namespace skiff::test::admission_test
